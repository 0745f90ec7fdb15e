package main

import (
	"fmt"
	"io"
	"os"
	osexec "os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// TestInitializers limits the work that each command does before main.
func TestInitializers(t *testing.T) {
	const (
		module = "github.com/coordd/coordd/"
		// One regular expression that is not compiled by package lazy takes 50 to 500 allocations.
		maxAllocations = 1000
	)
	cmd := osexec.CommandContext(t.Context(), must.Get(os.Executable())(t), "--version")
	cmd.Args[0] = "coordd" // package lazy is not lazy in a test
	cmd.Env = []string{asProgram + "=1", "GODEBUG=inittrace=1"}
	var order []string
	ours := map[string]int{}
	total := 0
	for line := range strings.Lines(string(must.Get(cmd.CombinedOutput())(t))) {
		var name string
		var begin, took float64
		var bytes, allocations int
		_, err := fmt.Sscanf(line, "init %s @%f ms, %f ms clock, %d bytes, %d allocs", &name, &begin, &took, &bytes, &allocations)
		if err != nil {
			continue
		}
		name, isOurs := strings.CutPrefix(name, module)
		order = append(order, name)
		ofTests := name == "cmd/coordd" || strings.HasPrefix(name, "internal/")
		if isOurs && !ofTests && !strings.HasPrefix(name, "api/") { // protoc writes those of api
			ours[name] = allocations
			total += allocations
		}
	}
	if total == 0 || total > maxAllocations {
		t.Errorf("our initializers allocate %d times, want at most %d: %v", total, maxAllocations, ours)
	}
	for _, early := range []string{"cmd/coordd/job/guard", "cmd/coordd/firstgc"} {
		if i := slices.Index(order, early); i < 0 || i > slices.Index(order, "net/http") {
			t.Errorf("package %s is not initialized before net/http and its users: remove some of its imports", early)
		}
	}
}

func TestCommandIsBuiltAlone(t *testing.T) {
	one := testing.AllocsPerRun(3, func() { rootFor("get", io.Discard, io.Discard) })
	all := testing.AllocsPerRun(3, func() { newRoot(io.Discard, io.Discard) })
	if one > all/3 {
		t.Errorf("get needs %v allocations, and all commands need %v", one, all)
	}
	for _, want := range newRoot(io.Discard, io.Discard).Commands() {
		got, _, err := rootFor(want.Name(), io.Discard, io.Discard).Find([]string{want.Name()})
		must.OK(t, err)
		if got.UsageString() != want.UsageString() || got.Flags().FlagUsages() != want.Flags().FlagUsages() {
			t.Errorf("%s differs when it is built alone:\n%s\nwant:\n%s", want.Name(), got.UsageString(), want.UsageString())
		}
	}
}
