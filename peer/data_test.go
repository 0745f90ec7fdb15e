package peer

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coordd/coordd/api/peerpb"
	"github.com/coordd/coordd/api/services"
)

// A member gets the file that it asks for, complete, with its position.
func TestData(t *testing.T) {
	data := randomBytes(3*chunkBytes + 17)
	closed := make(chan struct{}, 3)
	opened := func(cfg *Config) {
		cfg.Data = func(_ context.Context, r *peerpb.DataRequest) (*Snapshot, error) {
			if r.Applied != 11 {
				return nil, errors.New("not now")
			}
			f := fileOf(12, data)
			f.Close = func() error { closed <- struct{}{}; return nil }
			return f, nil
		}
	}
	a, b, none := newEnd(t, 1, ""), newEnd(t, 2, "", opened), newEnd(t, 3, "")
	a.knows(b)
	a.knows(none)
	b.knows(a)
	none.knows(a)
	fetch := func(to, applied uint64, read func(data io.Reader) error) (index uint64, err error) {
		err = a.tr.Data(t.Context(), to, &peerpb.DataRequest{Applied: applied}, func(meta *raftpb.SnapshotMetadata, size int64, data io.Reader) error {
			index = meta.GetIndex()
			if len(meta.GetConfState().GetVoters()) != 2 || size != 3*chunkBytes+17 {
				t.Errorf("%d bytes, %v", size, meta)
			}
			return read(data)
		})
		return index, err
	}
	var got bytes.Buffer
	index, err := fetch(2, 11, func(data io.Reader) error {
		_, err := io.Copy(&got, data)
		return err
	})
	if err != nil || index != 12 || !bytes.Equal(got.Bytes(), data) {
		t.Errorf("%d bytes at entry %d: %v", got.Len(), index, err)
	}
	full := errors.New("disk full")
	if _, err := fetch(2, 11, func(io.Reader) error { return full }); !errors.Is(err, full) {
		t.Errorf("the error of storing the file is %v", err)
	}
	if _, err := fetch(2, 11, func(io.Reader) error { return nil }); err == nil || !strings.Contains(err.Error(), "not read to its end") {
		t.Errorf("a file that was not read: %v", err)
	}
	for range 3 { // a client may be done before the member closes its file
		<-closed
	}
	if _, err := fetch(2, 10, nil); status.Convert(err).Message() != "not now" {
		t.Errorf("a refused request: %v", err)
	}
	if _, err := fetch(3, 11, nil); status.Code(err) != codes.Unimplemented {
		t.Errorf("a member without a file: %v", err)
	}
	if _, err := fetch(4, 11, nil); !errors.Is(err, errUnknownMember) {
		t.Errorf("an unknown member: %v", err)
	}
}

// A caller that a member does not list gets no data file, no entries and no promotion.
func TestUnlistedCaller(t *testing.T) {
	stranger := newEnd(t, 1, "")
	b := newEnd(t, 2, "", func(cfg *Config) {
		cfg.Data = func(context.Context, *peerpb.DataRequest) (*Snapshot, error) { return fileOf(12, []byte("data")), nil }
	})
	stranger.knows(b)
	ctx := t.Context()
	ofData := stranger.tr.Data(ctx, 2, &peerpb.DataRequest{}, func(*raftpb.SnapshotMetadata, int64, io.Reader) error { return nil })
	_, ofEntries := stranger.tr.Windows(ctx, 2, &peerpb.WindowsRequest{EntryBytes: 1})
	_, ofPromotion := call(ctx, stranger.tr, 2, &peerpb.PromoteRequest{MemberId: 3}, services.PeerClient.Promote)
	for i, err := range []error{ofData, ofEntries, ofPromotion} {
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("call %d: %v", i, err)
		}
	}
}
