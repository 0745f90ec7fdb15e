package main

import (
	"context"
	"errors"
	"maps"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testnode"
)

// The program sees the present state and each change.
func TestFollow(t *testing.T) {
	ctx, c := testnode.Context(t), testnode.Start(t).Client()
	change := []func() error{
		func() error { _, err := c.Put(ctx, "config/color", "red"); return err },
		func() error { _, err := c.Put(ctx, "config/size", "7"); return err },
		func() error { _, err := c.Delete(ctx, "config/color"); return err },
	}
	want := []map[string]string{
		{"config/color": "red"},
		{"config/color": "red", "config/size": "7"},
		{"config/size": "7"},
	}
	must.OK(t, change[0]())
	enough := errors.New("enough")
	ctx, stop := context.WithCancelCause(ctx)
	step := 0
	err := follow(ctx, c, "config/", func(got map[string]string) {
		if !maps.Equal(got, want[step]) {
			t.Errorf("step %d: got %v, want %v", step, got, want[step])
		}
		if step++; step == len(want) {
			stop(enough)
			return
		}
		must.OK(t, change[step]())
	})
	if !errors.Is(err, enough) {
		t.Errorf("follow returned %v", err)
	}
}
