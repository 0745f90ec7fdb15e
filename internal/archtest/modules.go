package archtest

import (
	"fmt"
	"slices"
	"strings"
)

// embedModules are the modules that package embed may import, directly or through other packages of
// this module, with the reason. Every program that embeds a node links them.
var embedModules = map[string]string{
	"github.com/coder/websocket":                "WebSocket connections of the JSON gateway",
	"github.com/golang-jwt/jwt/v5":              "JSON Web Tokens",
	"github.com/grpc-ecosystem/grpc-gateway/v2": "the JSON gateway; with websocket, it adds 2 % to the size of a program that embeds a node",
	"github.com/klauspost/compress":             "compression of snapshots between members, and of the archive; only its package s2 is linked",
	"github.com/google/btree":                   "the keys of a lease",
	"github.com/google/pprof":                   "the difference of two profiles; only its package profile is linked",
	"github.com/planetscale/vtprotobuf":         "encoding of messages without reflection",
	"github.com/prometheus/client_golang":       "metrics",
	"github.com/prometheus/client_model":        "the values of metrics, for reports; client_golang links it anyway",
	"go.etcd.io/bbolt":                          "the data file",
	"go.etcd.io/raft/v3":                        "consensus",
	"go.uber.org/zap":                           "the text log",
	"go.yaml.in/yaml/v2":                        "repeated keys in the configuration file; sigs.k8s.io/yaml needs the module, too",
	"golang.org/x/crypto":                       "hashes of passwords",
	"golang.org/x/sync":                         "groups of goroutines, and semaphores",
	"golang.org/x/sys":                          "system calls for files and sockets",
	"golang.org/x/text":                         "files in UTF-16; gRPC needs the module, too",
	"golang.org/x/time":                         "limits of rates",
	"google.golang.org/grpc":                    "the services, and traffic between members",
	"google.golang.org/protobuf":                "messages",
	"gopkg.in/natefinch/lumberjack.v2":          "rotation of log files, see embed.NewLogger",
	"sigs.k8s.io/yaml":                          "the configuration file, see embed.Load",
}

// modulesRule checks the modules that package embed imports, directly or through other packages of
// the root module, against a table like embedModules.
func modulesRule(allowed map[string]string) rule {
	return func(t *Tree, report func(Finding)) {
		files := map[string][]*file{} // by folder
		for _, f := range t.files {
			if t.product(f) {
				files[f.dir] = append(files[f.dir], f)
			}
		}
		used := map[string]bool{}
		packages := []string{"embed"}
		for i := 0; i < len(packages); i++ { // the loop appends to packages
			for _, f := range files[packages[i]] {
				for _, imp := range f.imports() {
					if dir, ok := strings.CutPrefix(imp.path, module+"/"); ok {
						if !slices.Contains(packages, dir) {
							packages = append(packages, dir)
						}
						continue
					}
					name := moduleIn(allowed, imp.path)
					used[name] = true
					if host, _, _ := strings.Cut(imp.path, "/"); name == "" && strings.Contains(host, ".") {
						report(Finding{f.path, t.line(imp.pos), "modules", fmt.Sprintf("%s, which embed needs, imports %s", f.dir, imp.path),
							"every program that embeds a node links this module",
							"import it in cmd and pass what it makes in embed.Config, such as a handler in Handlers; or add it to embedModules in internal/archtest/modules.go with a reason"})
					}
				}
			}
		}
		for name := range allowed {
			if !used[name] {
				report(Finding{"internal/archtest/modules.go", 0, "modules", "embed does not import " + name,
					"entries that are not needed hide those that are", "remove it from embedModules"})
			}
		}
	}
}

// moduleIn returns the module of the table that contains a package, or "" if there is none.
func moduleIn(table map[string]string, pkg string) string {
	for name := range table {
		if within(pkg, name) {
			return name
		}
	}
	return ""
}
