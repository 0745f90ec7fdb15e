package locklist

import (
	"fmt"
	"strings"
	"testing"
)

func TestShardsNameOnlyTheirFirstRanges(t *testing.T) {
	var shards Shards
	var ranges []string
	for i := range namedRanges {
		shards, ranges = append(shards, 3*i, 3*i+1), append(ranges, fmt.Sprint(3*i, "-", 3*i+1))
	}
	want := strings.Join(ranges, ",")
	if got := shards.String(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := append(shards, 3*namedRanges).String(); got != want+",…" {
		t.Errorf("with one more range: got %s, want %s,…", got, want)
	}
}
