package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v2"

	"github.com/coordd/coordd/internal/test/must"
)

// The commands for an order work with kubeadm's manifest, and with one that a person or a tool has rewritten.
func TestOrderInManifest(t *testing.T) {
	t.Parallel()
	const order = "on=cp1/seen=57/use=/var/lib/etcd/a%20b.db/cluster=5f3a9c0e12345678+0000000000000022"
	page := readPassage(t, "docs/kubernetes.md", "Take over a kubeadm cluster")
	scripts := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(page.text, -1)
	if len(scripts) != 3 {
		t.Fatalf("got the scripts %q, want those that read the plan, add the order and remove it", scripts)
	}
	flags := []string{"--name=cp1", "--data-dir=/d", "--wal-dir=/w"}
	for name, command := range map[string]string{
		"kubeadm":  "    - etcd\n    - --name=cp1\n    - --data-dir=/d\n    - --wal-dir=/w\n",
		"quotes":   "    - \"etcd\"\n    - --name=cp1\n    - \"--data-dir=/d\"\n    - '--wal-dir=/w'\n",
		"indented": "      - /usr/local/bin/etcd\n      - --name=cp1\n      - --data-dir=/d\n      #- --data-dir=/old\n      - --wal-dir=/w\n",
	} {
		t.Run(name, func(t *testing.T) {
			file, manifest := filepath.Join(t.TempDir(), "etcd.yaml"), "---\nspec:\n  containers:\n  - command:\n"+command
			must.OK(t, os.WriteFile(file, []byte(manifest), 0o600))
			adapt := strings.NewReplacer("/etc/kubernetes/manifests/etcd.yaml", file, "ORDER", order, "coordd rebuild --dry-run --", "echo")
			run := func(step int) []string {
				return strings.Fields(string(must.Get(exec.CommandContext(t.Context(), "sh", "-c", adapt.Replace(scripts[step][1])).Output())(t)))
			}
			if got := run(0); !slices.Equal(got, flags) {
				t.Errorf("the plan gets the flags %q", got)
			}
			run(1)
			var pod struct {
				Spec struct{ Containers []struct{ Command []string } }
			}
			must.OK(t, yaml.Unmarshal(must.Get(os.ReadFile(file))(t), &pod))
			if got := pod.Spec.Containers[0].Command[1:]; len(got) != len(flags)+1 || !slices.Contains(got, "--rebuild="+order) {
				t.Errorf("the member gets the flags %q", got)
			}
			run(2)
			if got := string(must.Get(os.ReadFile(file))(t)); got != manifest {
				t.Errorf("without the order, the manifest is:\n%s", got)
			}
			// The last value of a flag counts, so an earlier order must not stay.
			last := command[strings.LastIndex(command[:len(command)-1], "\n")+1:]
			must.OK(t, os.WriteFile(file, []byte(manifest+strings.Replace(last, "--wal-dir=/w", "--rebuild=earlier", 1)), 0o600))
			run(1)
			run(1)
			if got := run(0); len(got) != len(flags)+1 || !slices.Contains(got, "--rebuild="+order) {
				t.Errorf("after an earlier order, the member gets the flags %q", got)
			}
		})
	}
}
