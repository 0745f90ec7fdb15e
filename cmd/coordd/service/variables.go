package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/client"
	"github.com/coordd/coordd/client/cache"
	"github.com/coordd/coordd/cmd/coordd/probe"
	"github.com/coordd/coordd/pkg/clock"
	"github.com/coordd/coordd/pkg/lazy"
)

// NamePrefix begins the name of each variable that the operator has not exported. No loader or interpreter reads such a
// name.
const NamePrefix = "KV_"

const (
	// maxVariable is Linux's limit for NAME=value.
	maxVariable = 128<<10 - 1
	// maxEnvironment is half of macOS's limit for the whole environment with the arguments. Linux usually allows more.
	maxEnvironment = 512 << 10
	// entryOverhead is the space that a variable needs for its pointer and its terminator.
	entryOverhead = 9
)

// These warnings mean that the variables may be stale.
const (
	cannotFollow = "Warning: cannot follow the keys, trying again"
	keeping      = "Warning: keeping the last valid variables"
)

var (
	notInName = lazy.Regexp(`[^A-Za-z0-9_]`)
	validName = lazy.Regexp(`^[A-Z_][A-Z0-9_]*$`)
	// reserved matches well-known variables that load code, and our own. It only catches an operator's mistakes.
	reserved = lazy.Regexp(`^((LD|DYLD|BASH|COORDD|ETCDCTL)_.*|PATH|PATHEXT|COMSPEC|HOME|SHELL|SHELLOPTS|BASHOPTS|IFS|PS4|ZDOTDIR|` +
		`GCONV_PATH|GLIBC_TUNABLES|OPENSSL_(CONF|MODULES|ENGINES)|NODE_(OPTIONS|PATH)|PYTHON(PATH|HOME|STARTUP|USERBASE|WARNINGS)|` +
		`CLASSPATH|JAVA_(HOME|OPTS|TOOL_OPTIONS)|(JDK)?_JAVA_OPTIONS|PERL5?(LIB|OPT)|RUBY(LIB|OPT)|GEM_(HOME|PATH)|` +
		`PHPRC|PHP_INI_SCAN_DIR|LUA_(INIT|C?PATH)|DOTNET_STARTUP_HOOKS|ENV)$`)
)

// Variables describes which keys become environment variables.
type Variables struct {
	// Prefix is empty if there are none.
	Prefix string
	// Export has the names that do not get NamePrefix.
	Export []string
}

// CheckExport returns an error if a key must not set the variable with a name, or cannot.
func CheckExport(name string) error {
	switch {
	case !validName().MatchString(name):
		return errors.New("want the name of a variable in upper case, such as DB_URL for the key db/url")
	case reserved().MatchString(name):
		return fmt.Errorf("whoever can write the key could run code as the service, or misuse its credentials; "+
			"the key is available as %s%s", NamePrefix, name)
	}
	return nil
}

// of returns the variables for the pairs below the prefix, in the form NAME=value. It returns an error instead of
// omitting one, because the service would then run with a default that nobody has chosen.
func (v Variables) of(pairs []*kvpb.KeyValue) (variables []string, err error) {
	keys := map[string][]byte{}
	size := 0
	for _, kv := range pairs {
		name := strings.ToUpper(notInName().ReplaceAllString(string(kv.Key[len(v.Prefix):]), "_"))
		if name == "" {
			continue // tools that show folders create such a key
		}
		if !slices.Contains(v.Export, name) {
			name = NamePrefix + name
		}
		variable := name + "=" + string(kv.Value)
		size += len(variable) + entryOverhead
		switch {
		case keys[name] != nil:
			return nil, fmt.Errorf("the keys %q and %q would both set %s: rename or delete one", keys[name], kv.Key, name)
		case slices.Contains(kv.Value, 0):
			return nil, fmt.Errorf("the value of %q has a NUL byte, which a variable cannot hold: store it as base64", kv.Key)
		case len(variable) > maxVariable:
			return nil, fmt.Errorf("the value of %q has %d bytes, but a variable holds less than 128 KiB: "+
				"move the key out of %q, and pass it in a file", kv.Key, len(kv.Value), v.Prefix)
		case size > maxEnvironment:
			return nil, fmt.Errorf("the keys below %q need more than %d KiB as variables: use a longer prefix", v.Prefix, maxEnvironment>>10)
		}
		keys[name] = kv.Key
		variables = append(variables, variable)
	}
	return variables, nil
}

// environment holds the latest valid variables.
type environment struct {
	variables atomic.Pointer[[]string]
	changed   chan struct{} // gets a value after each update
}

func (e *environment) latest() []string {
	if variables := e.variables.Load(); variables != nil {
		return *variables
	}
	return nil
}

// followVariables waits until it has stored the present variables in env. If the service restarts after changes, it
// keeps env up to date until stop is called.
func (s *Service) followVariables(ctx context.Context, env *environment) (stop func(), err error) {
	prefix := s.Variables.Prefix
	update := func(pairs []*kvpb.KeyValue) error {
		variables, err := s.Variables.of(pairs)
		if err == nil {
			env.variables.Store(&variables)
			clock.Wake(env.changed)
		}
		return err
	}
	for pairs, err := range states(ctx, s.Client, prefix, allBelow) {
		if err == nil {
			err = update(pairs)
		}
		if err != nil {
			return nil, err
		}
		break
	}
	if len(env.latest()) == 0 {
		s.Report(fmt.Sprintf("Warning: there are no keys below %q", prefix), nil)
	}
	for _, name := range s.Variables.Export {
		if !slices.ContainsFunc(env.latest(), func(variable string) bool { return strings.HasPrefix(variable, name+"=") }) {
			s.Report(fmt.Sprintf("Warning: no key below %q sets the exported variable %s", prefix, name), nil)
		}
	}
	if !s.Restart {
		return func() {}, nil
	}

	ctx, cancel := context.WithCancel(ctx)
	follow := func(succeeded func()) error {
		for {
			err := s.followView(ctx, func(pairs []*kvpb.KeyValue) {
				succeeded()
				// An empty cluster or a wrong deletion must not restart all instances without their configuration.
				if len(pairs) == 0 && len(env.latest()) > 0 {
					s.Report(keeping, fmt.Errorf("there are no keys below %q any more: restore them, or restart the service", prefix))
				} else if err := update(pairs); err != nil {
					s.Report(keeping, err)
				}
			})
			if !errors.Is(err, cache.ErrClosed) {
				return err
			}
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { s.persist(ctx, cannotFollow, follow) })
	return func() {
		cancel()
		wg.Wait()
	}, nil
}

// followView calls use with the pairs below the prefix, at first and after changes, and reports outages. It returns the
// first error, which is [cache.ErrClosed] if the revision of the cluster has fallen.
func (s *Service) followView(ctx context.Context, use func([]*kvpb.KeyValue)) error {
	prefix := s.Variables.Prefix
	view := cache.New(s.Client, prefix, cache.History(1))
	defer view.Close()
	note := func(event string) { s.Report(event, nil) }
	warn := func(err error) { s.Report(cannotFollow, err) }
	defer probe.Start(ctx, s.Client, view, prefix, note, warn)()
	for pairs, err := range statesOf(ctx, view, prefix, client.WithPrefix()) {
		if err != nil {
			return err
		}
		use(pairs)
		_ = clock.Sleep(ctx, settleTime/4) // limits the work and the warnings during a burst
	}
	return nil
}
