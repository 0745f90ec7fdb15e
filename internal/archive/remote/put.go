package remote

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/coordd/coordd/internal/archive"
)

const (
	// partBytes is the size of the parts of a large object. One is in memory, and S3 accepts 10,000.
	partBytes = 16 << 20
	// abortTime is the time for which a failed upload tries to delete its parts. A member that stops waits for it.
	abortTime = 2 * time.Second
)

// Put implements [archive.Store]. It does not use PutObject of the library, which cannot send data of unknown size
// with a checksum to all servers, and waits for a minute when it is cancelled.
//
// The server compares the MD5, and buckets with an object lock require it. A second checksum would gain nothing.
func (b *bucket) Put(ctx context.Context, name string, data io.Reader, size int64) error {
	if size < 0 || size >= partBytes {
		size = partBytes - 1
	}
	p := &parts{from: data, buffer: make([]byte, size+1)}
	if err := p.next(); err != nil {
		return err
	}
	core := minio.Core{Client: b.client}
	if p.last {
		_, err := core.PutObject(ctx, b.name, b.prefix+name, p.body(), p.size(), p.md5(), "", minio.PutObjectOptions{DisableContentSha256: true})
		return b.explain(err)
	}
	id, err := core.NewMultipartUpload(ctx, b.name, b.prefix+name, minio.PutObjectOptions{})
	if err != nil {
		return b.explain(err)
	}
	if err = b.putParts(ctx, b.prefix+name, id, p); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTime)
		defer cancel()
		_ = core.AbortMultipartUpload(ctx, b.name, b.prefix+name, id) // or a rule of the bucket does
	}
	return b.explain(err)
}

// putParts sends the current part and all further ones, and completes the upload.
func (b *bucket) putParts(ctx context.Context, key, id string, p *parts) error {
	core := minio.Core{Client: b.client}
	var sent []minio.CompletePart
	for p.size() > 0 {
		part, err := core.PutObjectPart(ctx, b.name, key, id, len(sent)+1, p.body(), p.size(),
			minio.PutObjectPartOptions{Md5Base64: p.md5(), DisableContentSha256: true})
		if err != nil {
			return err
		}
		if sent = append(sent, minio.CompletePart{PartNumber: len(sent) + 1, ETag: part.ETag}); p.last {
			break
		}
		if err := p.next(); err != nil {
			return err
		}
	}
	_, err := core.CompleteMultipartUpload(ctx, b.name, key, id, sent, minio.PutObjectOptions{})
	return err
}

// parts reads data in pieces.
type parts struct {
	from   io.Reader
	buffer []byte
	n      int  // bytes of the current piece
	last   bool // the data have ended
}

func (p *parts) next() (err error) {
	for p.n = 0; p.n < len(p.buffer) && err == nil; {
		var n int
		n, err = p.from.Read(p.buffer[p.n:])
		p.n += n
	}
	if p.last = err == io.EOF; p.last {
		return nil
	}
	return err
}

func (p *parts) size() int64 { return int64(p.n) }

func (p *parts) md5() string {
	sum := md5.Sum(p.buffer[:p.n])
	return base64.StdEncoding.EncodeToString(sum[:])
}

// body returns the current piece. The library seeks in it to repeat a request.
func (p *parts) body() io.ReadSeeker {
	piece := bytes.NewReader(p.buffer[:p.n])
	if s, ok := p.from.(archive.Sending); ok {
		return reporting{piece, s}
	}
	return piece
}

type reporting struct {
	io.ReadSeeker
	to archive.Sending
}

func (r reporting) Read(p []byte) (int, error) {
	r.to.Sent()
	return r.ReadSeeker.Read(p)
}
