package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
)

// commitFile is the file from which the program takes its commit. git archive writes the hash and the
// time into it. For a clone, dist passes the same text to the compiler, so both give the same program.
const commitFile = "cmd/coordd/commit.txt"

// source is a tree with the source of coordd.
type source struct {
	root, temp  string
	commit      string // with the suffix -dirty if files have changed; empty if it is unknown
	time        time.Time
	version     string
	completions map[string][]byte   // by shell
	programs    map[string]*program // by platform
}

// program is coordd for one platform.
type program struct {
	system, arch string
	path         string
	code         []byte
	licenses     []byte
}

// openSource reads the facts that all platforms share. For that, it builds and runs the program for this
// machine. Files that are not results go to the directory temp.
func openSource(root, temp string) (*source, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return nil, err
	}
	s := &source{root: root, temp: temp, completions: map[string][]byte{}, programs: map[string]*program{}}
	if err := s.readCommit(); err != nil {
		return nil, err
	}
	native, err := s.build(runtime.GOOS + "/" + runtime.GOARCH)
	if err != nil {
		return nil, err
	}
	versions, err := s.output(nil, native.path, "version")
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Sscanf(string(versions), "coordd Version: %s", &s.version); err != nil {
		return nil, fmt.Errorf("coordd version has printed %q: %w", versions, err)
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if s.completions[shell], err = s.output(nil, native.path, "completion", shell); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// readCommit sets the commit and its time, and writes the overlay that replaces commitFile.
func (s *source) readCommit() error {
	text, err := os.ReadFile(filepath.Join(s.root, commitFile))
	if err != nil {
		return fmt.Errorf("%w; set -root to the source of coordd", err)
	}
	placeholder := bytes.HasPrefix(text, []byte("$"))
	if _, err := os.Stat(filepath.Join(s.root, ".git")); placeholder && err == nil {
		if text, err = s.askGit(); err != nil {
			return err
		}
	} else if placeholder {
		log.Print("the commit is unknown, so the results have none, and the time 1970; build from a clone or from the output of git archive")
		text = nil
	}
	var seconds int64
	if _, err := fmt.Sscan(string(text), &s.commit, &seconds); err != nil && text != nil {
		return fmt.Errorf("%s must have the hash of the commit and its Unix time: %w", commitFile, err)
	}
	s.time = time.Unix(seconds, 0).UTC()
	replacement := filepath.Join(s.temp, "commit.txt")
	if err := os.WriteFile(replacement, text, 0o600); err != nil {
		return err
	}
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{commitFile: replacement}})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.temp, "overlay.json"), overlay, 0o600)
}

// askGit returns the text of commitFile for a clone.
func (s *source) askGit() ([]byte, error) {
	changes, err := s.output(nil, "git", "status", "--porcelain")
	if err != nil {
		return nil, err
	}
	format := "--format=%H %ct"
	if len(changes) > 0 {
		format = "--format=%H-dirty %ct"
	}
	return s.output(nil, "git", "log", "-1", "--no-show-signature", format)
}

// build compiles the program for a platform, unless it has done so before.
func (s *source) build(platform string) (*program, error) {
	if p := s.programs[platform]; p != nil {
		return p, nil
	}
	log.Print("compiling for ", platform)
	p := &program{}
	p.system, p.arch, _ = strings.Cut(platform, "/")
	p.path = filepath.Join(s.temp, p.system+"-"+p.arch, "coordd")
	// The settings of the user must not change the program.
	env := []string{"GOOS=" + p.system, "GOARCH=" + p.arch, "CGO_ENABLED=0", "GOAMD64=v1", "GOARM64=v8.0", "GOWORK=off", "GOFLAGS=-buildvcs=false"}
	// The linker drops the information for debuggers, so the compiler need not make it.
	_, err := s.output(env, "go", "build", "-trimpath", "-gcflags=all=-dwarf=false", "-ldflags=-s -w",
		"-overlay", filepath.Join(s.temp, "overlay.json"), "-o", p.path, "./cmd/coordd")
	if err != nil {
		return nil, err
	}
	if p.code, err = os.ReadFile(p.path); err != nil {
		return nil, err
	}
	if p.licenses, err = s.licenses(env); err != nil {
		return nil, err
	}
	s.programs[platform] = p
	return p, nil
}

var licenseName = regexp.MustCompile(`(?i)^(licen[sc]e|copying|notice)|-license\.txt$`)

// licenses returns the licenses of coordd, of the console's libraries, and of the modules that the program links.
func (s *source) licenses(env []string) ([]byte, error) {
	list, err := s.output(env, "go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}", "./cmd/coordd")
	if err != nil {
		return nil, err
	}
	parts := []string{"coordd " + s.root, "console " + filepath.Join(s.root, "console/static/lib")}
	parts = append(parts, slices.Compact(slices.Sorted(strings.Lines(string(list))))...)
	var all bytes.Buffer
	for _, part := range parts {
		name, dir, _ := strings.Cut(strings.TrimSuffix(part, "\n"), " ")
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("reading the license of %s: %w", name, err)
		}
		for _, e := range entries {
			if e.IsDir() || !licenseName.MatchString(e.Name()) {
				continue
			}
			text, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return nil, err
			}
			fmt.Fprintf(&all, "==== %s: %s\n\n%s\n", name, e.Name(), text)
		}
	}
	return all.Bytes(), nil
}

// output runs a command in the source, with additional variables, and returns its standard output.
func (s *source) output(env []string, name string, args ...string) ([]byte, error) {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = s.root, os.Stderr
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", name, args[0], err)
	}
	return out, nil
}
