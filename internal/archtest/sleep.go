package archtest

import (
	"go/token"
	"slices"
)

// sleepRule reports time.Sleep in tests. It allows files that import testing/synctest, where sleeping advances a
// virtual clock, and the suites in the folder tests, which poll the state of real processes.
func sleepRule(t *Tree, report func(Finding)) {
	for _, f := range t.files {
		virtual := slices.ContainsFunc(f.imports(), func(i imported) bool { return i.path == "testing/synctest" })
		if !f.test || virtual || within(f.dir, "tests") {
			continue
		}
		f.uses(func(pkg, name string, pos token.Pos) {
			if pkg == "time" && name == "Sleep" {
				report(Finding{f.path, t.line(pos), "sleep", "time.Sleep in a test",
					"a sleep is too short on a busy machine and too long on others",
					"wait for the condition, or use testing/synctest"})
			}
		})
	}
}
