package archtest

import (
	"fmt"
	"go/ast"
	"go/token"
	"path"
	"slices"
	"strings"
)

// replicated are the directories whose code must compute the same result on every member, with
// exceptions below them.
var replicated = []struct {
	dir    string
	except []string
}{
	{"apply", nil},
	{"mvcc", []string{"mvcc/backend"}}, // it measures the time of commits, but its contents do not depend on it
	{"member", nil},
	{"auth", nil},
	{"lease", nil},
}

// pureExceptions are patterns (path.Match) for files in replicated directories that are not part of
// the replicated state.
var pureExceptions = map[string]string{
	"lease/expirer*.go": "the leader's own deadlines; they only lead to proposals of revokes, which are replicated",
	"auth/token*.go":    "a member creates and checks tokens before it proposes; entries contain the user name",
}

// impure are the names whose results depend on the machine or the time, by package. A nil list
// means the whole package.
var impure = map[string][]string{
	"time":         {"Now", "Since", "Until", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Sleep"},
	"math/rand":    nil,
	"math/rand/v2": nil,
	"crypto/rand":  nil,
	"os/exec":      nil,
	"net/http":     nil,
}

// pureNet are the names of package net that only parse and format addresses.
var pureNet = []string{"SplitHostPort", "JoinHostPort", "ParseIP", "ParseCIDR", "IP", "IPNet", "IPMask", "ParseError", "AddrError"}

// pureRule reports uses of clocks, random sources and the network in the replicated state machine.
func pureRule(t *Tree, report func(Finding)) {
	for _, f := range t.files {
		if !t.product(f) || !isReplicated(f) {
			continue
		}
		f.uses(func(pkg, name string, pos token.Pos) {
			names, known := impure[pkg]
			bad := known && (names == nil || slices.Contains(names, name)) || pkg == "net" && !slices.Contains(pureNet, name)
			if bad {
				report(Finding{f.path, t.line(pos), "pure", fmt.Sprintf("%s.%s in the replicated state machine", pkg, name),
					"all members must compute the same result from the same entries",
					"let the proposer put the value into the request, or add the file to pureExceptions with a reason if it is not part of the replicated state"})
			}
		})
	}
}

func isReplicated(f *file) bool {
	for pattern := range pureExceptions {
		if ok, err := path.Match(pattern, f.path); ok && err == nil {
			return false
		}
	}
	for _, r := range replicated {
		if within(f.dir, r.dir) {
			return !slices.ContainsFunc(r.except, func(top string) bool { return within(f.dir, top) })
		}
	}
	return false
}

// globalUse lists the names of a package that affect the whole process. Either names lists the
// forbidden names, or but lists the permitted ones.
type globalUse struct {
	names []string
	but   []string
	why   string
	do    string
}

const flagPackages = "FlagSet NewFlagSet Flag Value Getter ErrHelp ErrorHandling ContinueOnError ExitOnError PanicOnError NormalizedName SliceValue ParseErrorsWhitelist ParseErrorsAllowlist"

var globalUses = map[string]globalUse{
	"github.com/prometheus/client_golang/prometheus": {
		names: []string{"DefaultRegisterer", "DefaultGatherer", "MustRegister", "Register", "Unregister"},
		why:   "two servers in one process would collide in the global registry",
		do:    "register with the prometheus.Registerer that the constructor is given",
	},
	"github.com/prometheus/client_golang/prometheus/promauto": {
		but: []string{"With", "Factory"},
		why: "two servers in one process would collide in the global registry",
		do:  "use promauto.With and the registerer that the constructor is given",
	},
	"expvar": {
		names: []string{"Publish", "NewInt", "NewFloat", "NewMap", "NewString"},
		why:   "two servers in one process would collide in the global registry",
		do:    "serve the values from a handler of your own",
	},
	"net/http": {
		names: []string{"Handle", "HandleFunc", "DefaultServeMux"},
		why:   "two servers in one process would collide in the global mux",
		do:    "use a ServeMux of your own",
	},
	"net/http/pprof": {
		but: []string{},
		why: "its import publishes profiles on the global mux",
		do:  "use gateway.RegisterProfiles",
	},
	"go.uber.org/zap": {
		names: []string{"L", "S", "ReplaceGlobals", "RedirectStdLog"},
		why:   "a library logs where its caller wants",
		do:    "use the logger that the constructor is given",
	},
	"log": {
		but: []string{"New", "Logger", "LstdFlags", "Lshortfile", "Lmicroseconds", "LUTC", "Lmsgprefix", "Ldate", "Ltime", "Llongfile"},
		why: "a library logs where its caller wants, and never ends the process",
		do:  "use the logger that the constructor is given, or return an error",
	},
	"log/slog": {
		names: []string{"Default", "SetDefault", "Debug", "Info", "Warn", "Error", "DebugContext", "InfoContext", "WarnContext", "ErrorContext", "Log", "LogAttrs", "With", "SetLogLoggerLevel"},
		why:   "a library logs where its caller wants",
		do:    "use the logger that the constructor is given",
	},
	"flag": {
		but: strings.Fields(flagPackages),
		why: "the flags of a process belong to its command",
		do:  "take options as a struct, or a FlagSet as an argument",
	},
	"github.com/spf13/pflag": {
		but: strings.Fields(flagPackages),
		why: "the flags of a process belong to its command",
		do:  "take options as a struct, or a FlagSet as an argument",
	},
	"os": {
		names: []string{"Exit"},
		why:   "only a command may end the process",
		do:    "return an error",
	},
	"fmt": {
		names: []string{"Print", "Printf", "Println"},
		why:   "standard output belongs to the command",
		do:    "write to an io.Writer that the caller gives, or log",
	},
}

// libraryRule reports uses of process-wide state in libraries, which are all packages below the
// commands.
func libraryRule(t *Tree, report func(Finding)) {
	for _, f := range t.files {
		if !t.product(f) || f.generated || !isLibrary(f.dir) {
			continue
		}
		f.uses(func(pkg, name string, pos token.Pos) {
			g, ok := globalUses[pkg]
			if ok && (slices.Contains(g.names, name) || g.but != nil && !slices.Contains(g.but, name)) {
				report(Finding{f.path, t.line(pos), "library", fmt.Sprintf("%s.%s in a library", pkg, name), g.why, g.do})
			}
		})
		ast.Inspect(f.syntax, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			if id, ok := call.Fun.(*ast.Ident); ok && id.Obj == nil && (id.Name == "print" || id.Name == "println") {
				report(Finding{f.path, t.line(id.Pos()), "library", "the built-in " + id.Name + " in a library", "standard error belongs to the command", "log, or return an error"})
			}
			return true
		})
	}
}
