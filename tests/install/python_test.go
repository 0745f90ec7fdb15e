package install

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/coordd/coordd/embed"
	"github.com/coordd/coordd/tests/cluster"
)

// debianPython sees the packages of Debian, so pip needs no index.
const debianPython = "/usr/bin/python3"

// checkInstalled fails if the package lacks its marker for types or its dependency, or is outside the environment.
const checkInstalled = `
import importlib.metadata, importlib.resources, sys
assert coordd.__file__.startswith(sys.prefix)
assert (importlib.resources.files(coordd) / "py.typed").is_file()
assert any(name.startswith("h11") for name in importlib.metadata.requires("coordd"))
print(importlib.metadata.version("coordd"))`

func TestPythonFromWheel(t *testing.T) {
	dist := filepath.Dir(result(t, ".tar.gz"))
	testPython(t, filepath.Join(dist, "coordd-"+embed.Version+"-py3-none-any.whl"))
}

func TestPythonFromGit(t *testing.T) {
	needs(t, "git")
	commit(t)
	testPython(t, "git+file://"+filepath.Join(shared, "coordd.git")+"#subdirectory=sdk/python")
}

// testPython installs the Python package in a new environment, and runs the first program of its page.
func testPython(t *testing.T, requirement string) {
	needs(t, "tar")
	if _, err := try(command(debianPython, "-c", "import h11, wsproto, setuptools, wheel, pip")); err != nil {
		missing(t, "the Debian packages python3-h11, python3-wsproto, python3-setuptools, python3-wheel and python3-pip: %v", err)
	}
	dir := t.TempDir()
	python := filepath.Join(dir, "bin", "python")
	output(t, command(debianPython, "-m", "venv", "--system-site-packages", "--without-pip", dir))
	output(t, command(python, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--no-cache-dir", requirement))

	output(t, command("tar", "-xf", result(t, ".tar.gz"), "-C", dir, "--strip-components=1"))
	t.Setenv("COORDD_BINARY", filepath.Join(dir, "coordd"))
	program := regexp.MustCompile("(?s)```python\n(.*?)```").FindStringSubmatch(read(t, root, "docs/python.md"))[1]
	sample := command(python, "-I", "-c", program+checkInstalled)
	sample.Dir = dir
	sample.Env = append(sample.Env, "COORDD_ENDPOINTS="+strings.Join(cluster.New(t, 1).Endpoints(), ","))
	if got := output(t, sample); !regexp.MustCompile(`^token \d+\n` + embed.Version + `\s*$`).MatchString(got) {
		t.Errorf("the program has printed %q, but must print its token and the version %s", got, embed.Version)
	}
}
