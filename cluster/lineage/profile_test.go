package lineage

import (
	"testing"
	"time"

	"github.com/coordd/coordd/api/peerpb"
)

func TestProfile(t *testing.T) {
	early, late := time.UnixMilli(1e12), time.UnixMilli(2e12)
	whole := Profile{Contents: &peerpb.Contents{Keys: 50, FirstWriteMs: 1e12, LastWriteMs: 2e12, BeganEmpty: true}}
	compacted := Profile{Contents: &peerpb.Contents{Keys: 1, FirstWriteMs: 1e12, LastWriteMs: 2e12}}
	for want, p := range map[string]Profile{
		"contents unknown":                    {},
		"revision 7":                          {Revision: 7},
		"0 keys, rebuilt " + format(early):    {Contents: &peerpb.Contents{}, Rebuilt: early},
		"1 key, last written " + format(late): compacted,

		"bootstrapped " + format(early) + ", last written " + format(late):   {Founded: early, Written: late},
		"50 keys, first written " + format(early) + ", last " + format(late): whole,
	} {
		if got := p.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
