package main

import (
	"archive/zip"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/BurntSushi/toml"
)

// pythonDir has the Python package. It is pure Python, so its wheel is a zip file that needs no Python to build.
const pythonDir = "sdk/python"

const wheelTag = "py3-none-any"

// writeWheel writes the wheel of the Python package.
func (s *source) writeWheel(w io.Writer) error {
	project := os.DirFS(filepath.Join(s.root, pythonDir))
	entries, err := pythonFiles(os.DirFS(filepath.Join(s.root, pythonDir, "src")))
	if err != nil {
		return err
	}
	metadata, err := s.pythonMetadata(project)
	if err != nil {
		return err
	}
	license, err := fs.ReadFile(project, "LICENSE")
	if err != nil {
		return err
	}
	const format = "Wheel-Version: 1.0\nGenerator: coordd\nRoot-Is-Purelib: true\nTag: " + wheelTag + "\n"
	info := "coordd-" + s.version + ".dist-info/"
	entries = append(entries,
		entry{name: info + "LICENSE", content: license},
		entry{name: info + "METADATA", content: metadata},
		entry{name: info + "WHEEL", content: []byte(format)},
	)
	var record []byte
	for _, e := range entries {
		sum := sha256.Sum256(e.content)
		record = fmt.Appendf(record, "%s,sha256=%s,%d\n", e.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(e.content))
	}
	record = fmt.Appendf(record, "%sRECORD,,\n", info)
	return s.writeZip(w, append(entries, entry{name: info + "RECORD", content: record}))
}

// pythonFiles returns the modules of the package, and the marker for its type annotations.
func pythonFiles(src fs.FS) (entries []entry, err error) {
	err = fs.WalkDir(src, "coordd", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".py" && path.Base(name) != "py.typed" {
			return err
		}
		content, err := fs.ReadFile(src, name)
		entries = append(entries, entry{name: name, content: content})
		return err
	})
	return entries, err
}

// pythonMetadata returns the file METADATA for pyproject.toml.
func (s *source) pythonMetadata(project fs.FS) ([]byte, error) {
	var file struct {
		Project struct {
			Name         string
			Version      string
			Description  string
			Python       string `toml:"requires-python"`
			Dependencies []string
		}
	}
	decoded, err := toml.DecodeFS(project, "pyproject.toml", &file)
	if err != nil {
		return nil, err
	}
	for _, key := range decoded.Undecoded() {
		if key[0] == "project" {
			return nil, fmt.Errorf("the wheel would lack %s of pyproject.toml: add it in tools/dist/wheel.go", key)
		}
	}
	p := file.Project
	if p.Version != s.version {
		return nil, fmt.Errorf("%s/pyproject.toml has the version %s: change it to %s", pythonDir, p.Version, s.version)
	}
	text := fmt.Appendf(nil, "Metadata-Version: 2.1\nName: %s\nVersion: %s\n", p.Name, p.Version)
	text = fmt.Appendf(text, "Summary: %s\nRequires-Python: %s\n", p.Description, p.Python)
	for _, dependency := range p.Dependencies {
		text = fmt.Appendf(text, "Requires-Dist: %s\n", dependency)
	}
	return text, nil
}

// writeZip writes regular files with the time of the commit. The format has no times before 1980.
func (s *source) writeZip(w io.Writer, entries []entry) error {
	modified := time.Date(1980, time.January, 1, 0, 0, 0, 0, time.UTC)
	if s.time.After(modified) {
		modified = s.time
	}
	archive := zip.NewWriter(w)
	for _, e := range entries {
		header := &zip.FileHeader{Name: e.name, Method: zip.Deflate, Modified: modified}
		header.SetMode(0o644)
		file, err := archive.CreateHeader(header)
		if err != nil {
			return err
		}
		if _, err := file.Write(e.content); err != nil {
			return err
		}
	}
	return archive.Close()
}
