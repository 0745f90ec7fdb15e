package typed

import (
	"strconv"
	"testing"

	"github.com/coordd/coordd/api/kvpb"
)

func TestReportedIsBounded(t *testing.T) {
	r := reported{last: revisions{}}
	for i := range maxReported + 1 {
		kv := &kvpb.KeyValue{Key: []byte(strconv.Itoa(i)), ModRevision: 2}
		if !r.add(kv) || r.add(kv) || len(r.last) > maxReported {
			t.Fatalf("key %d is not new exactly once, or %d keys are too many", i, len(r.last))
		}
	}
}
