package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/peer"
)

// lateFault collects an image, and calls fault before it takes the first bytes.
type lateFault struct {
	got   bytes.Buffer
	fault func()
}

func (w *lateFault) Write(p []byte) (int, error) {
	if w.got.Len() == 0 {
		w.fault()
	}
	return w.got.Write(p)
}

// A value that changes in the data file while a copy is being sent does not arrive.
func TestFlipDuringCopy(t *testing.T) {
	t.Parallel()
	type copier func(ctx context.Context, n *Node, w io.Writer) error
	write := func(w io.Writer, image *backend.Snapshot, err error) error {
		if err != nil {
			return err
		}
		_, err = image.WriteTo(w)
		return errors.Join(err, image.Close())
	}
	send := func(w io.Writer, file *peer.Snapshot, err error) error {
		if err != nil {
			return err
		}
		_, err = file.Data.WriteTo(w)
		return errors.Join(err, file.Close())
	}
	for name, copyTo := range map[string]copier{
		"client or backup": func(ctx context.Context, n *Node, w io.Writer) error {
			image, err := n.SelfCheckingSnapshot(ctx)
			return write(w, image, err)
		},
		"verified before": func(ctx context.Context, n *Node, w io.Writer) error {
			image, err := n.VerifiedSnapshot(ctx)
			return write(w, image, err)
		},
		"archive": func(ctx context.Context, n *Node, w io.Writer) error {
			image, _, err := archivedMember{n}.Snapshot(ctx)
			return write(w, image, err)
		},
		"member that is behind": func(ctx context.Context, n *Node, w io.Writer) error {
			file, err := n.snapshots.open(ctx)
			return send(w, file, err)
		},
		"repair": func(ctx context.Context, n *Node, w io.Writer) error {
			file, err := n.repairImage(ctx)
			return send(w, file, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1).run().withAccounts()
				// The file is one piece, which has been read and checked before the first write.
				out := &lateFault{fault: func() { c.flip(t, 0, "a") }}
				must.OK(t, copyTo(t.Context(), c.nodes[0], out))
				if got := out.got.Bytes(); bytes.Contains(got, []byte("amount=9000")) || !bytes.Contains(got, []byte("amount=1000")) {
					t.Error("the copy has the changed value")
				}
			})
		})
	}
}
