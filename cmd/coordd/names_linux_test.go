package main

import (
	"context"
	"fmt"
	"io"
	"os"
	osexec "os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
	"github.com/coordd/coordd/pkg/keytext"
)

// oddNames contain the syntax of shells. Each has the mark zq. If a shell runs a part of one, the file ran appears.
var oddNames = []string{
	`zq  it's a "b" \' c`,
	"zq$(touch ran)`touch ran`(touch ran)",
	"-zq",
	"zq\ntouch ran\n\tx",
	"zq\x1b[2J\a'$(touch ran)'",
	"zq-$(touch ran)=!",
}

// nameUse is a use of a command with an odd name. Its scripts run in bash, where $N is that name.
type nameUse struct {
	run   string // ends with the command
	hint  string // a regular expression whose group is the hint; "" if the output suggests no command with the name
	paste string // a script with HINT in the place of the hint; it succeeds if the hint does what it says
}

// nameUses has the uses of each command that takes a name, a key or a path.
var nameUses = map[string][]nameUse{
	"backup choose":  {{run: `coordd backup choose -- "$N"`}},
	"backup delete":  {{run: `coordd backup delete -- "$N"`}},
	"backup list":    {{run: `coordd backup list -- "$N"`}},
	"backup open":    {{run: `coordd backup open "./$N" -- true`}},
	"backup restore": {{run: `coordd backup restore --to-snapshot new -- "$N"`}},
	"backup verify":  {{run: `coordd backup verify -- "$N"`}},
	"check data":     {{run: `coordd check data -- "$N"`}},
	"cluster kill":   {{run: `coordd cluster kill --data-dir "$N" -- "$N"`}},
	"cluster pause":  {{run: `coordd cluster pause -- "$N"`}},
	"cluster resume": {{run: `coordd cluster resume -- "$N"`}},
	"cluster start":  {{run: `coordd cluster start -- "$N"`}},
	"cluster stop":   {{run: `coordd cluster stop -- "$N"`}},
	"cluster wipe":   {{run: `coordd cluster wipe -- "$N"`}},
	"credentials":    {{run: `coordd credentials --out "$N" -- "$N"`}},
	"del": {{
		run:   `coordd put -- "$N/a" 1; coordd del -- "$N/*"`,
		hint:  `write: (.*)`,
		paste: `test "$(coordd del HINT)" = 1`,
	}},
	"dump":  {{run: `coordd dump -- "$N" >file`}},
	"elect": {{run: `coordd elect -- "$N"`}},
	"get": {{
		run:   `coordd put -- "$N/a" found; coordd get -- "$N/*/b"`,
		hint:  `run: (.*)`,
		paste: `HINT | grep /a`,
	}, {
		run:   `coordd user add -- "$N:pw"; coordd get k --user "$N:pw"`,
		hint:  "see `(user get .*)`",
		paste: `coordd HINT | grep User`,
	}, {
		run:   `coordd user add -- "$N:PASSWORD"; echo | coordd get k --user "$N"`,
		hint:  `set --password, or (.*)`,
		paste: `coordd get k HINT 2>&1 | grep 'permission denied'`,
	}},
	"hashkv":  {{run: `coordd hashkv -- "$N"`}},
	"history": {{run: `coordd history -- "$N"`}},
	"lease isolate": {{
		run:   `coordd user add --no-password -- "$N"; coordd user grant-role -- "$N" root; coordd lease isolate -- "$N"`,
		hint:  `To undo that: (.*)`,
		paste: `HINT`,
	}},
	"lease share": {{run: `coordd lease share -- "$N"`}},
	"load":        {{run: `coordd load -- "$N"`}},
	"lock": {{
		run:   `coordd lock -- "$N" coordd lock --try -- "$N" true`,
		hint:  "`(coordd locks .*)` shows",
		paste: `coordd lock -- "$N" HINT | grep holder`,
	}},
	"locks": {{run: `coordd locks -- "$N"`}},
	"ls":    {{run: `coordd ls -- "$N"`}},
	"member add": {{
		run: `coordd member add --learner --peer-urls http://127.0.0.1:1 -- "$N"
			coordd member remove "$(coordd member list | grep unstarted | cut -d, -f1)"`,
		hint:  `(ETCD_NAME=.*\n.*)`,
		paste: `HINT; test "$ETCD_NAME" = "$N" && [[ $ETCD_INITIAL_CLUSTER == *",$N=http://127.0.0.1:1" ]]`,
	}},
	"member promote": {{run: `coordd member promote -- "$N"`}},
	"member remove":  {{run: `coordd member remove -- "$N"`}},
	"member update":  {{run: `coordd member update --peer-urls http://127.0.0.1:1 -- "$N"`}},
	"move-leader":    {{run: `coordd move-leader -- "$N"`}},
	"put":            {{run: `coordd put -- "$N" 1`}},
	"quota delete":   {{run: `coordd quota delete -- "$N"`}},
	"quota list":     {{run: `coordd quota list -- "$N"`}},
	"quota set": {{
		run:   `coordd quota set --keys 5 -- "$N"`,
		hint:  `To remove the quota: (.*)`,
		paste: `HINT`,
	}},
	"revert": {{
		run: `coordd put -- "$N" old; r=$(coordd get k -w fields | awk '/"Revision"/ {print $3}')
			coordd put -- "$N" new; coordd revert --rev $r --dry-run -- "$N"`,
		hint:  `(coordd revert .*)`,
		paste: `set -- HINT; echo pw | coordd revert --yes "${@:3}" && coordd get -- "$N" | grep old`,
	}},
	"role add":    {{run: `coordd role add -- "$N"`}},
	"role delete": {{run: `coordd role delete -- "$N"`}},
	"role get":    {{run: `coordd role get -- "$N"`}},
	"role grant-permission": {{
		run:   `coordd role add r; coordd role grant-permission -- r read "$N/"`,
		hint:  `use (--prefix .*)`,
		paste: `coordd role grant-permission r read HINT && coordd role revoke-permission --prefix -- r "$N/"`,
	}},
	"role revoke-permission": {{run: `coordd role revoke-permission -- "$N" "$N"`}},
	"run": {{
		run:   `coordd put -- "${N}x/a" found; coordd run --env-prefix "${N}x" -- true`,
		hint:  `as in (.*)`,
		paste: `coordd run --env-prefix HINT -- printenv KV_A | grep found`,
	}},
	"secret add": {{
		run:   `coordd secret new -- "$N"; coordd secret add -- "$N"`,
		hint:  "check the cluster with `coordd secret status (.*)`",
		paste: `coordd secret list HINT`,
	}},
	"secret list": {{run: `coordd secret list -- "$N"`}},
	"secret new":  {{run: `coordd secret new -- "$N"`}},
	"secret remove": {{
		run: `coordd secret new -- "$N"; id=$(coordd secret list -- "$N")
			coordd secret add -- "$N"; coordd secret remove -- "$N" $id`,
		hint:  "so run `coordd secret status (.*)` before",
		paste: `coordd secret list HINT`,
	}},
	"secret status":    {{run: `coordd secret status -- "$N"`}},
	"snapshot convert": {{run: `coordd snapshot convert -- "$N" "$N.db"`}},
	"snapshot restore": {{run: `coordd snapshot save -- "$N"; coordd snapshot restore --data-dir "$N.d" -- "$N"`}},
	"snapshot save":    {{run: `coordd snapshot save -- "$N"`}},
	"snapshot status":  {{run: `coordd snapshot status -- "$N"`}},
	"snapshot verify":  {{run: `coordd snapshot verify -- "$N"`}},
	"tenant add": {{
		run:   `coordd user add -- "$N:old"; coordd tenant add --keys 5 --prefix "/$N/" -- "$N:new"`,
		hint:  `To change it: coordd user passwd (.*)`,
		paste: `printf 'new\nnew\n' | coordd user passwd --interactive=false HINT && coordd get --user "$N:new" "/$N/"`,
	}},
	"tenant remove":    {{run: `coordd tenant add --keys 5 --no-password -- "$N"; coordd tenant remove --yes -- "$N"`}},
	"user add":         {{run: `coordd user add --no-password -- "$N"`}},
	"user delete":      {{run: `coordd user delete -- "$N"`}},
	"user get":         {{run: `coordd user get -- "$N"`}},
	"user grant-role":  {{run: `coordd user grant-role -- "$N" "$N"`}},
	"user passwd":      {{run: `echo pw | coordd user passwd --interactive=false -- "$N"`}},
	"user revoke-role": {{run: `coordd user revoke-role -- "$N" "$N"`}},
	"watch":            {{run: `coordd watch --rev -1 -- "$N"`}},

	// These commands get their names from flags.
	"rebuild": {{
		run: `coordd put k v; coordd snapshot save s.db; coordd snapshot restore s.db --data-dir "$N.d" >log 2>&1
			coordd rebuild --force --dry-run -- --name="${N/=}" --data-dir="$N.d" --initial-advertise-peer-urls=$PEER`,
		hint:  `in a script: (.*)\)\.`,
		paste: `coordd rebuild --force HINT -- --name="${N/=}" --data-dir="$N.d" --initial-advertise-peer-urls=$PEER | grep ^Rebuilt`,
	}},
}

// withoutNames are the commands whose arguments are numbers, addresses or fixed words.
var withoutNames = []string{
	"bench", "compaction", "completion", "downgrade enable", "downgrade validate", "help", "lease grant",
	"lease keep-alive", "lease revoke", "lease timetolive", "make-mirror", "manual",
}

// A new command with arguments needs a row in nameUses.
func TestCommandsWithNamesAreListed(t *testing.T) {
	unseen := slices.Clone(withoutNames)
	for path := range nameUses {
		unseen = append(unseen, path)
	}
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		path := strings.TrimPrefix(c.CommandPath(), "coordd ")
		takesArguments := strings.ContainsAny(strings.ReplaceAll(c.Use, "[flags]", ""), "<[")
		if i := slices.Index(unseen, path); i >= 0 {
			unseen = slices.Delete(unseen, i, i+1)
		} else if takesArguments && !c.Hidden {
			t.Errorf("add %q to nameUses, or to withoutNames", path)
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(newRoot(io.Discard, io.Discard))
	if len(unseen) > 0 {
		t.Errorf("these are no commands: %q", unseen)
	}
}

// suggestion matches a command with one of oddNames in a text.
var suggestion = regexp.MustCompile("(`|\\bcoordd )[a-z]+[^`.,;:\n]* \\S*zq")

// Each hint does what it says when it is pasted into a shell.
func TestHintsWithOddNames(t *testing.T) {
	testenv.SkipLong(t)
	env := clusterForNames(t)
	serial := 0
	for path, uses := range nameUses {
		t.Run(path, func(t *testing.T) {
			for _, use := range uses {
				for _, name := range oddNames {
					serial++
					use.check(t, append(env, fmt.Sprintf("N=%s%04d", name, serial)))
				}
			}
		})
	}
}

func (u nameUse) check(t *testing.T, env []string) {
	dir := t.TempDir()
	out, _ := runBash(t, dir, env, u.run)
	found := regexp.MustCompile(u.hint).FindStringSubmatch(out)
	switch {
	case u.hint == "" && suggestion.MatchString(out):
		t.Fatalf("add the hint in this output to nameUses:\n%s", out)
	case u.hint == "":
	case found == nil:
		t.Fatalf("no hint %s in %q", u.hint, out)
	case strings.ContainsAny(found[1], "\x1b\a\t"):
		t.Fatalf("the hint %q has control characters", found[1])
	default:
		script := strings.Replace(u.paste, "HINT", found[1], 1)
		if out, err := runBash(t, dir, env, script); err != nil {
			t.Fatalf("%s\n%v: %q", script, err, out)
		}
	}
	wantNothingRun(t, dir)
}

// clusterForNames starts a member with authentication, and returns the environment in which commands are its root.
func clusterForNames(t *testing.T) []string {
	shell(t, "bash")
	cfg := embed.NewTestConfig(t.TempDir())
	cfg.ListenClientURLs = []string{"http://127.0.0.1:0"}
	cfg.BcryptCost = 4
	node, err := embed.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	if err := node.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	env := append(programPath(t), "COORDD_ENDPOINTS="+node.ClientURLs()[0])
	if out, err := runBash(t, t.TempDir(), env, "coordd user add root:pw && coordd auth enable"); err != nil {
		t.Fatal(err, out)
	}
	peer := fmt.Sprintf("http://127.0.0.1:%d", testport.Reserve(t, 1))
	return slices.Clip(append(env, "COORDD_USER=root:pw", "PEER="+peer))
}

func runBash(t *testing.T, dir string, env []string, script string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c := osexec.CommandContext(ctx, "bash", "--norc", "-c", script)
	c.Dir = dir
	c.Env = env
	c.WaitDelay = 10 * time.Second
	out, err := c.CombinedOutput()
	return string(out), err
}

func wantNothingRun(t *testing.T, dir string) {
	t.Helper()
	if _, err := os.Stat(filepath.Join(dir, "ran")); err == nil {
		t.Fatal("the shell has run a part of a name")
	}
}

// tabbed is a line that is typed before the tabulator key, and its last word afterwards.
type tabbed struct{ typed, last string }

// The shells complete ordinary names, and neither run nor change the others.
func TestCompletionWithOddNames(t *testing.T) {
	testenv.SkipLong(t)
	env := clusterForNames(t)
	ordinary := []string{"alice", "db admin", "db reader", "x-y=z"}
	for _, name := range slices.Concat(oddNames, ordinary, []string{"alice\tx", "alice\nx", "_activeHelp_ zq"}) {
		const add = `coordd user add --no-password -- "$N" && coordd role add -- "$N"`
		if out, err := runBash(t, t.TempDir(), append(env, "N="+name), add); err != nil {
			t.Fatal(err, out)
		}
	}
	lines := []tabbed{
		{`coordd user get db\ a`, "db admin"},
		{"coordd user get d", "d"},
		{"coordd user get x-y=", "x-y=z"},
		{"coordd user get 'zq-$(touch ran)='", "zq-$(touch ran)="},
	}
	for path := range nameUses {
		const offers = `coordd __complete $C '' 2>/dev/null; coordd __complete $C x '' 2>/dev/null`
		out, _ := runBash(t, t.TempDir(), append(env, "C="+path), offers)
		if strings.Contains(out, "zq") {
			t.Errorf("%s offers %q", path, out)
		}
		if strings.HasPrefix(out, "alice\n") {
			lines = append(lines, tabbed{"coordd " + path + " al", "alice"}, tabbed{"coordd " + path + " zq", "zq"})
		}
	}
	if !slices.Contains(lines, tabbed{"coordd role get al", "alice"}) {
		t.Fatal("role get offers no roles")
	}
	for _, name := range oddNames {
		lines = append(lines, tabbed{"coordd user grant-role -- " + keytext.Command(name) + " al", "alice"})
	}
	t.Run("bash", func(t *testing.T) {
		pressTab(t, env, lines, "source <(coordd completion bash)", "bash", "--norc", "--noprofile", "-i")
	})
	t.Run("zsh", func(t *testing.T) {
		pressTab(t, env, lines, "autoload -Uz compinit; compinit -u; source <(coordd completion zsh)", "zsh", "-f", "-i")
	})
	t.Run("fish", func(t *testing.T) { completeInFish(t, env, lines) })
}

// pressTab types lines at the prompt of a shell, presses the tabulator key after each, and checks the last word.
func pressTab(t *testing.T, env []string, lines []tabbed, setup, name string, args ...string) {
	c := osexec.Command(shell(t, name), args...)
	c.Env = env
	c.Dir = t.TempDir()
	term := startPrompt(t, c)
	term.enter(`PS1='> '; last() { n=$1; shift $(($# - 1)); echo "$n <$1>"; }; ` + setup + "; echo rea''dy\n")
	term.wait("ready")
	for i, l := range lines {
		term.enter(fmt.Sprintf("%s\t\x01last %d \n", l.typed, i)) // ^A goes to the start of the line
		term.wait(fmt.Sprintf("%d <%s>", i, l.last))
	}
	wantNothingRun(t, c.Dir)
}

func completeInFish(t *testing.T, env []string, lines []tabbed) {
	dir := t.TempDir()
	for _, l := range lines {
		if strings.Contains(l.typed, " $'") { // fish has another syntax for control characters
			continue
		}
		c := osexec.Command(shell(t, "fish"), "--no-config", "-c", "coordd completion fish | source; complete -C $L")
		c.Env = append(env, "L="+l.typed)
		c.Dir = dir
		out, err := c.Output()
		unchanged := len(out) == 0 && strings.HasSuffix(l.typed, " "+keytext.Command(l.last))
		if err != nil || !unchanged && string(out) != l.last+"\n" {
			t.Errorf("%s: got %q, %v; want %s", l.typed, out, err, l.last)
		}
	}
	wantNothingRun(t, dir)
}
