package main

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/tests/bench/internal/host"
)

// Each job succeeds with both systems, at a small size. Package proxy tests the costs that do not depend on the machine.
func TestAllRowsRun(t *testing.T) {
	testenv.SkipLong(t)
	var table strings.Builder
	err := run(t.Context(), &table, options{rounds: 1, percent: 1, program: os.Getenv("COORDD_BINARY")})
	if _, missing := errors.AsType[host.MissingError](err); missing {
		testenv.Missing(t, "%v", err)
	}
	must.OK(t, err)
	for _, r := range rows {
		if !strings.Contains(table.String(), "| "+r.name+" |") {
			t.Errorf("the table lacks %q:\n%s", r.name, &table)
		}
	}
}
