package install

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/internal/test/must"
)

func TestArchive(t *testing.T) {
	needs(t, "tar", "sha256sum")
	archive, dir := result(t, ".tar.gz"), t.TempDir()
	check := command("sh", "-ec", documented(t, "sha256sum")+" --strict")
	check.Dir = filepath.Dir(archive)
	files, err := os.ReadDir(check.Dir)
	must.OK(t, err)
	if checked := output(t, check); strings.Count(checked, ": OK\n") != 7 || len(files) != 8 {
		t.Errorf("want an archive, two packages, two images, a wheel, a list of dependencies, and their checksums; got %v and\n%s", files, checked)
	}
	for _, part := range []string{`"bomFormat": "CycloneDX"`, "coordd@v" + embed.Version, "pkg:golang/go.etcd.io/raft/v3@v", "pkg:golang/stdlib@1.", "pkg:npm/preact@"} {
		if !strings.Contains(read(t, result(t, ".cdx.json")), part) {
			t.Errorf("the list of dependencies lacks %q", part)
		}
	}
	if chart := read(t, root, "examples/helm/coordd/Chart.yaml"); strings.Count(chart, "ersion: "+embed.Version+"\n") != 2 {
		t.Errorf("version and appVersion of the chart must be %s", embed.Version)
	}
	output(t, command("tar", "-xf", archive, "-C", dir, "--strip-components=1"))
	checkVersion(t, command(filepath.Join(dir, "coordd"), "--version"))
	for _, part := range []string{"coordd: LICENSE", "console: preact-license.txt", "go.etcd.io/raft/v3: LICENSE"} {
		if !strings.Contains(read(t, dir, "LICENSES"), "==== "+part+"\n") {
			t.Errorf("LICENSES lacks %q", part)
		}
	}
}

// The second build has no git history, another directory, another umask and another time zone.
func TestReproducible(t *testing.T) {
	needs(t, "tar")
	first, tree := filepath.Dir(result(t, ".tar.gz")), t.TempDir()
	output(t, command("sh", "-ec", `umask 077
		git -C "$1" archive HEAD | tar -xm --no-same-permissions -C "$2"
		TZ=Asia/Tokyo GOGC=400 make -C "$2" dist PLATFORMS="$3"`, "sh", filepath.Join(shared, "coordd.git"), tree, "linux/"+runtime.GOARCH))
	if want, got := read(t, first, "SHA256SUMS"), read(t, tree, "dist", "SHA256SUMS"); got != want {
		t.Errorf("a clone gives\n%san exported tree gives\n%s", want, got)
	}
}

func TestUnknownPlatform(t *testing.T) {
	result(t, ".tar.gz")
	_, err := try(command("go", "-C", filepath.Join(shared, "clone/tools/dist"), "run", ".", "-out", t.TempDir(), "-platforms", "linux/amd46"))
	if err == nil || !strings.Contains(err.Error(), `"linux/amd46": choose from linux/amd64, `) {
		t.Errorf("got %v", err)
	}
}
