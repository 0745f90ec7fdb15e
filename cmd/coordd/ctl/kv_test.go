package ctl

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/cmd/coordd/cli"
	"github.com/coordd/coordd/internal/test/testenv"
)

// The flag --stream changes how a result travels, but not the result.
func TestGetStreamEqualsGet(t *testing.T) {
	testenv.SkipLong(t)
	inLab(t, func(l *lab) {
		l.found("m1")
		for _, key := range []string{"ka", "kb", "kc", "l"} {
			l.want("put "+key+" v", 0)
		}
		for _, keys := range []string{"ka", "k --prefix", "ka kc", "kb --from-key", "k --prefix --rev 3", "x y"} {
			for _, part := range []string{"", "--keys-only", "--count-only"} {
				for _, limit := range []string{"0", "1", "3"} {
					line := "get -w json " + keys + " " + part + " --limit " + limit
					if plain, streamed := l.want(line, 0, "header"), l.want(line+" --stream", 0); streamed != plain {
						t.Errorf("%s:\n%swith --stream:\n%s", line, plain, streamed)
					}
				}
			}
		}
	})
}

// A physical compaction may time out because it is long, or because it cannot begin. The advice fits both.
func TestPhysicalCompactionTimesOut(t *testing.T) {
	inLab(t, func(l *lab) {
		l.found("m1", "m2", "m3")
		l.lead("m1")
		l.want("put k v", 0)
		l.sever("m1", "m2", true)
		l.sever("m1", "m3", true)
		l.want("compaction 2 --physical --command-timeout 200ms", cli.ExitFailed, "continues", "IN USE", "majority")
	})
}

// An interrupt keeps the keys of a range.
func TestWarnRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := warnRange(ctx, io.Discard, "a", "b"); !errors.Is(err, cli.ErrInterrupted) {
			t.Errorf("interrupted: %v", err)
		}
		if err := warnRange(t.Context(), io.Discard, "a", "b"); err != nil {
			t.Error(err)
		}
	})
}
