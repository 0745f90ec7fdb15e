package takeover

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"testing"

	"go.uber.org/zap"

	"github.com/coordd/coordd/datadir"
	"github.com/coordd/coordd/internal/test/must"
)

// sending is a Network in which each transfer delivers the same data, and then ends with err.
type sending struct {
	Network
	data string
	err  error
}

func (s sending) Fetch(_ context.Context, _ string, _ uint64, write func([]byte) error) error {
	return errors.Join(write([]byte(s.data)), s.err)
}

// takerWith returns a member that has no copy yet.
func takerWith(t *testing.T, network Network) *taker {
	m := &taker{
		Config: Config{Network: network, Logger: zap.NewNop()},
		dir:    newDir(datadir.Dir{Root: t.TempDir()}),
	}
	m.self.Store(new(report))
	must.OK(t, m.dir.FS.MkdirAll(m.dir.Snap()))
	return m
}

// A copy that differs from the announced one is a failed transfer, which the member repeats.
func TestFetchRefusesAnotherCopy(t *testing.T) {
	const data = "converted"
	announced := &choice{Size: int64(len(data)), Sum: crc32.ChecksumIEEE([]byte(data))}
	must.OK(t, takerWith(t, sending{data: data}).fetch(t.Context(), "http://m2", announced))
	for want, network := range map[string]sending{
		"longer than announced":   {data: data + "!"},
		"checksum does not match": {data: data[1:]},
		"connection lost":         {data: data, err: errors.New("connection lost")},
	} {
		err := takerWith(t, network).fetch(t.Context(), "http://m2", announced)
		wantError(t, err, want)
		if !errors.Is(err, errTransfer) {
			t.Errorf("%v would end the takeover", err)
		}
	}
}

func TestSendRefusesAnotherOrigin(t *testing.T) {
	m := takerWith(t, nil)
	wantError(t, m.send(1, io.Discard), "does not have these data")
	m.update(func(r *report) { r.Choice = &choice{Origin: 2} })
	wantError(t, m.send(1, io.Discard), "does not have these data")
}
