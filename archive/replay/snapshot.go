package replay

import (
	"context"
	"errors"
	"io"

	"github.com/coordd/coordd/mvcc/backend"
	"github.com/coordd/coordd/snapshot"
)

// WriteSnapshot writes a data file of [Build] to w, as a snapshot.
func WriteSnapshot(w io.Writer, path string) error {
	b, err := backend.Open(path, backend.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	image, err := b.Snapshot()
	if err == nil {
		image.VerifyOnWrite(context.Background(), backend.Sweep{}, func(damage error) error { return damage })
		err = errors.Join(snapshot.WriteSum(w, image), image.Close())
	}
	return errors.Join(err, b.Close())
}
