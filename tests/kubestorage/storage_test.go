package kubestorage

import (
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/storage"
	kube "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/apiserver/pkg/util/feature"
	gatetesting "k8s.io/component-base/featuregate/testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/tests/conformance/target"
)

func TestMain(m *testing.M) { target.Main(m) }

// TestStorage has a subtest for each size of cluster, group and function, such as members=3/list/RunTestList.
func TestStorage(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("members=", size), func(t *testing.T) {
			for _, g := range groups {
				t.Run(g.name, func(t *testing.T) { runGroup(t, g, size) })
			}
		})
	}
}

// runGroup calls each function of a group on a new cluster. Parallel groups begin when the serial ones have ended.
func runGroup(t *testing.T, g group, size int) {
	parallel := !g.serial && g.gates == nil
	if parallel {
		t.Parallel()
	}
	for name, on := range g.gates {
		gatetesting.SetFeatureGateDuringTest(t, feature.DefaultFeatureGate, name, on)
	}
	for _, function := range g.functions {
		t.Run(nameOf(function), func(t *testing.T) {
			if parallel {
				t.Parallel()
			}
			s := newStore(t, g, size)
			s.Interface = tolerate(function, s.Interface)
			call(t, function, s)
		})
	}
}

// call calls one of Kubernetes' functions with the arguments that its signature asks for.
func call(t *testing.T, function any, s *store) {
	type (
		C = context.Context
		T = *testing.T
		S = storage.Interface
	)
	ctx := t.Context()
	switch f := function.(type) {
	case func(C, T, S):
		f(ctx, t, s)
	case func(C, testing.TB, S):
		f(ctx, t, s)
	case func(C, testing.TB, S, func(bool)):
		f(ctx, t, s, s.failReads)
	case func(C, T, S, kube.KeyValidation):
		f(ctx, t, s, s.checkStored)
	case func(C, T, S, kube.CallsValidation):
		f(ctx, t, s, s.checkDecoded)
	case func(C, T, S, kube.Compaction):
		f(ctx, t, s, s.compact)
	case func(C, T, S, kube.IncreaseRVFunc):
		f(ctx, t, s, s.raiseRevision)
	case func(C, T, kube.IncreaseRVFunc, S):
		f(ctx, t, s.raiseRevision, s)
	case func(C, T, S, kube.IncreaseRVFunc, kube.Compaction):
		f(ctx, t, s, s.raiseRevision, s.compact)
	case func(C, T, kube.InterfaceWithPrefixTransformer):
		f(ctx, t, s)
	case func(C, T, kube.InterfaceWithPrefixTransformer, kube.KeyValidation):
		f(ctx, t, s, s.checkStored)
	case func(C, T, kube.InterfaceWithTransformerOverride, error):
		f(ctx, t, s, corruptObjectError(ctx))
	case func(C, T, S, bool): // the flag says whether to expect bookmarks
		f(ctx, t, s, s.cached)
	case func(C, T, S, runtime.Codec, value.Transformer, bool): // the flag says whether to expect sizes
		f(ctx, t, s, s.codec, s.transformer, s.cached)
	case func(C, T, S, kube.IncreaseRVFunc, bool, bool, bool): // the flags describe the cache
		f(ctx, t, s, s.raiseRevision, s.cached, true, s.cached)
	case func(C, T, S, kube.Compaction, bool, *kube.KubernetesRecorder):
		f(ctx, t, s, s.compact, s.cached, kube.NewKubernetesRecorder(s.client.Kubernetes))
	case func(C, T, S, string, runtime.Codec): // the text is the prefix of all keys
		f(ctx, t, s, "", s.codec)
	case func(C, T, S, *clientv3.Client):
		f(ctx, t, s, s.client.Client)
	case func(C, T, S, error):
		f(ctx, t, s, errBadKey)
	case func(C, T, kube.InterfaceWithPrefixTransformer, bool, *kube.KubernetesRecorder):
		f(ctx, t, s, s.cached, s.recorder)
	case func(C, T, S, bool, bool, *kube.WatchRecorder): // the first flag says that pods have a namespace
		for _, withoutPrevious := range []bool{false, true} {
			f(ctx, t, s, true, withoutPrevious, nil)
		}
	case func(C, T, S, bool, bool, kube.Compaction, func(), func()): // all but the compaction is for the cache
		f(ctx, t, s, false, false, s.compact, nil, nil)
	default:
		t.Fatalf("call has no case for the signature %T; add one", function)
	}
}

func TestNoFunctionIsForgotten(t *testing.T) {
	called := map[string]bool{}
	for _, g := range groups {
		for _, function := range g.functions {
			called[nameOf(function)] = true
		}
	}
	exported := runFunctions(t)
	for _, name := range exported {
		if reason, ok := leftOut[name]; ok && called[name] {
			t.Errorf("%s is called, but also left out as %s; remove it from leftOut", name, reason)
		} else if !ok && !called[name] {
			t.Errorf("Kubernetes exports %s; add it to a group, or to leftOut and the package comment", name)
		}
	}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(called)), maps.Keys(leftOut)) {
		if !slices.Contains(exported, name) {
			t.Errorf("%s is listed, but was not found in Kubernetes' source", name)
		}
	}
	t.Logf("%d functions are called, and %d are left out", len(called), len(leftOut))
}

// runFunctions returns the names of the functions of Kubernetes' package that begin with Run.
func runFunctions(t *testing.T) (names []string) {
	list := exec.Command("go", "list", "-json=Dir,GoFiles", "k8s.io/apiserver/pkg/storage/testing")
	list.Stderr = t.Output()
	out := must.Get(list.Output())(t)
	var pkg struct {
		Dir     string
		GoFiles []string
	}
	must.OK(t, json.Unmarshal(out, &pkg))
	for _, name := range pkg.GoFiles {
		file := must.Get(parser.ParseFile(token.NewFileSet(), filepath.Join(pkg.Dir, name), nil, 0))(t)
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Run") {
				names = append(names, f.Name.Name)
			}
		}
	}
	return names
}
