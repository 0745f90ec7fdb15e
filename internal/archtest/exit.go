package archtest

import (
	"fmt"
	"go/token"
	"strings"
)

// exitRule reports calls that end the process in libraries. No test could reach each of them, because they lie on the
// paths of rare errors. TestHostProgramIsUnchanged in package embed checks the other state of a process.
func exitRule(t *Tree, report func(Finding)) {
	for _, f := range t.files {
		if !t.product(f) || !isLibrary(f.dir) {
			continue
		}
		f.uses(func(pkg, name string, pos token.Pos) {
			if pkg == "os" && name == "Exit" || pkg == "log" && strings.HasPrefix(name, "Fatal") {
				report(Finding{f.path, t.line(pos), "exit", fmt.Sprintf("%s.%s in a library", pkg, name),
					"a member or a client must not end the program that embeds it", "return an error"})
			}
		})
	}
}
