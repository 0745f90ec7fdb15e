// Command dist builds what users install: archives, packages, images, Python's wheel, lists of dependencies and
// checksums. It needs only Go, and git in a clone. docs/install.md lists the results.
//
//	dist [-root DIR] [-out DIR] [-platforms linux/amd64,…]
//
// The results depend only on the source and on the version of Go. Programs are built without cgo and
// without local paths. All files have the time of the commit, and a fixed owner, mode and order.
//
// The directory files has the unit, the configuration and the scripts of the packages.
package main

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

const description = "Coordination store that speaks etcd's v3 API"

// platforms are those for which there are results.
var platforms = []string{"linux/amd64", "linux/arm64", "darwin/amd64", "darwin/arm64"}

func main() {
	log.SetFlags(0)
	log.SetPrefix("dist: ")
	root := flag.String("root", "../..", "directory of the source")
	out := flag.String("out", "../../dist", "directory for the results")
	list := flag.String("platforms", "", "platforms, separated by commas or spaces; empty stands for "+strings.Join(platforms, ","))
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("%q is not a flag; -help lists the flags", flag.Arg(0))
	}
	if err := run(*root, *out, *list); err != nil {
		log.Fatal(err)
	}
}

// choose returns the platforms of a list, in a fixed order.
func choose(list string) ([]string, error) {
	names := strings.Fields(strings.ReplaceAll(list, ",", " "))
	for _, name := range names {
		if !slices.Contains(platforms, name) {
			return nil, fmt.Errorf("there are no results for the platform %q: choose from %s, or use go build", name, strings.Join(platforms, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(platforms), func(p string) bool { return len(names) > 0 && !slices.Contains(names, p) }), nil
}

// run writes the results for a list of platforms to the directory out.
func run(root, out, list string) error {
	chosen, err := choose(list)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	temp, err := os.MkdirTemp("", "coordd-dist-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	s, err := openSource(root, temp)
	if err != nil {
		return err
	}
	d := &distribution{source: s, out: out, sums: map[string][]byte{}}
	for _, platform := range chosen {
		if err := d.add(platform); err != nil {
			return fmt.Errorf("%s: %w", platform, err)
		}
	}
	if len(d.images) > 0 {
		if err := d.write("coordd_"+s.version+"_linux.image.tar", func(w io.Writer) error { return s.writeIndex(w, d.images) }); err != nil {
			return err
		}
	}
	if err := d.write("coordd-"+s.version+"-"+wheelTag+".whl", s.writeWheel); err != nil {
		return err
	}
	var sums strings.Builder
	for _, name := range slices.Sorted(maps.Keys(d.sums)) {
		fmt.Fprintf(&sums, "%x  %s\n", d.sums[name], name)
	}
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), []byte(sums.String()), 0o644)
}

// distribution collects the results for a source.
type distribution struct {
	*source
	out    string
	images []v1.Image
	sums   map[string][]byte // by name of the file
}

// add writes the results for one platform.
func (d *distribution) add(platform string) error {
	p, err := d.build(platform)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("coordd_%s_%s_%s", d.version, p.system, p.arch)
	if err := d.write(name+".tar.gz", func(w io.Writer) error { return d.writeArchive(w, name, p) }); err != nil {
		return err
	}
	if err := d.write(name+".cdx.json", func(w io.Writer) error { return d.writeDependencies(w, p) }); err != nil {
		return err
	}
	if p.system != "linux" {
		return nil
	}
	for _, format := range []string{"deb", "rpm"} {
		if err := d.write(name+"."+format, func(w io.Writer) error { return d.writePackage(w, format, p) }); err != nil {
			return err
		}
	}
	image, err := d.image(p)
	if err != nil {
		return err
	}
	d.images = append(d.images, image)
	return d.write(name+".image.tar", func(w io.Writer) error { return d.writeImage(w, image) })
}

// write creates a result and records its checksum. After an error, the file does not exist.
func (d *distribution) write(name string, content func(io.Writer) error) error {
	path := filepath.Join(d.out, name)
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	sum := sha256.New()
	err = content(io.MultiWriter(f, sum))
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		_ = os.Remove(path) // err is the cause
		return fmt.Errorf("writing %s: %w", name, err)
	}
	d.sums[name] = sum.Sum(nil)
	log.Print("wrote ", name)
	return nil
}
