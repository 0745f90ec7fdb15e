package main

import (
	"bytes"
	"debug/buildinfo"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// consoleLibrary matches a package and its version in the table of the console's libraries.
var consoleLibrary = regexp.MustCompile(`\| ([a-z][\w-]*) (\d+\.\d+\.\d+) \|`)

// writeDependencies writes what a program contains, in CycloneDX: Go's library, modules, and the libraries of the
// console.
func (s *source) writeDependencies(w io.Writer, p *program) error {
	info, err := buildinfo.Read(bytes.NewReader(p.code))
	if err != nil {
		return err
	}
	table, err := os.ReadFile(filepath.Join(s.root, "console/static/lib/README.md"))
	if err != nil {
		return err
	}
	parts := map[string]cdx.Component{}
	add := func(kind, name, version string) {
		url := fmt.Sprintf("pkg:%s/%s@%s", kind, name, strings.ReplaceAll(version, "+", "%2B"))
		parts[url] = cdx.Component{BOMRef: url, Type: cdx.ComponentTypeLibrary, Name: name, Version: version, PackageURL: url}
	}
	add("golang", "stdlib", strings.TrimPrefix(info.GoVersion, "go"))
	for _, m := range info.Deps {
		add("golang", m.Path, m.Version)
	}
	for _, m := range consoleLibrary.FindAllStringSubmatch(string(table), -1) {
		add("npm", m[1], m[2])
	}
	urls := slices.Sorted(maps.Keys(parts))
	var components []cdx.Component
	for _, url := range urls {
		components = append(components, parts[url])
	}
	self := fmt.Sprintf("pkg:golang/%s@v%s", info.Main.Path, s.version)
	bom := cdx.NewBOM()
	bom.Metadata = &cdx.Metadata{Timestamp: s.time.Format(time.RFC3339), Component: &cdx.Component{
		BOMRef: self, Type: cdx.ComponentTypeApplication, Name: "coordd", Version: s.version, Description: description, PackageURL: self,
	}}
	bom.Components, bom.Dependencies = &components, &[]cdx.Dependency{{Ref: self, Dependencies: &urls}}
	return cdx.NewBOMEncoder(w, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom, cdx.SpecVersion1_6)
}
