package snapshot_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/snapshot"
)

// Save a backup of a running member, verify its checksum, and read its status.
func Example() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx := context.Background()
	node, err := embed.Open(ctx, filepath.Join(dir, "data")) // or connect to a cluster with client.New
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	c := node.Client()
	if _, err := c.Put(ctx, "greeting", "hello"); err != nil {
		log.Fatal(err)
	}

	stream, err := c.Snapshot(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	defer stream.Close()
	path := filepath.Join(dir, "backup.db")
	save := func(w io.Writer) error {
		_, err := io.Copy(w, stream)
		return err
	}
	// An earlier backup at path is replaced only if the checksum of the new one is right.
	verify := func(temp string) error { return snapshot.Verify(ctx, temp, nil) }
	if err := snapshot.WriteChecked(path, save, verify); err != nil {
		log.Fatal(err)
	}

	file, err := snapshot.Open(path, time.Second)
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()
	if err := file.Check(ctx); err != nil {
		log.Fatal(err)
	}
	status, err := file.Status(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("keys in the backup:", status.TotalKey)
	// Output: keys in the backup: 1
}
