package local

import (
	"fmt"
	"strings"
	"testing"
)

func TestAddresses(t *testing.T) {
	for p, want := range map[Plan]string{
		{Size: 3, BasePort: 2379}: "[2379 22379 32379] [2380 22380 32380]",
		{Size: 2, BasePort: 5000}: "[5000 5010] [5001 5011]",
		{Size: maxSize, BasePort: DefaultBasePort}: "[2379 22379 32379 42379 52379 62379 2439] " +
			"[2380 22380 32380 42380 52380 62380 2440]",
	} {
		if got := strings.ReplaceAll(fmt.Sprint(p.addresses()), "127.0.0.1:", ""); got != want {
			t.Errorf("%v: %v", p, got)
		}
	}
}

func TestAdviceOffersAFailoverOnlyIfThereIsOne(t *testing.T) {
	for size, want := range map[int]bool{1: false, 2: false, 3: true} {
		advice := Cluster{Plan: Plan{Size: size, BasePort: DefaultBasePort}, Dir: DefaultDir}.advice()
		if strings.Contains(advice, "kill leader") != want {
			t.Errorf("size %d:\n%s", size, advice)
		}
	}
}
