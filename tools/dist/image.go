package main

import (
	"bytes"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// plainUser is the user and group that own the data directory of the image.
const plainUser = 65532

// imageName returns the name under which the image is loaded. Without the host, a container engine
// that lacks the image would pull one of that name from a public registry.
func (s *source) imageName() string { return "localhost/coordd:" + s.version }

// imageFiles returns the files of the image. Keep Dockerfile in step with them.
func imageFiles(p *program) []entry {
	var files []entry
	for _, dir := range []string{"etc/", "usr/", "usr/local/", "usr/local/bin/", "var/", "var/lib/"} {
		files = append(files, entry{name: dir, mode: 0o755})
	}
	for _, name := range []string{"etcd", "etcdctl", "etcdutl"} {
		files = append(files, entry{name: "usr/local/bin/" + name, mode: 0o777, link: "coordd"})
	}
	return append(files,
		entry{name: "usr/local/bin/coordd", mode: 0o755, content: p.code},
		entry{name: "LICENSES", mode: 0o644, content: p.licenses},
		entry{name: "tmp/", mode: 0o1777},
		entry{name: "var/lib/coordd/", mode: 0o755, owner: plainUser},
	)
}

// image returns the image with a program. Its user is root, because kubeadm's manifest names no user, and
// mounts keys that only root can read. It sets no variable of coordd, which would conflict with a flag.
func (s *source) image(p *program) (v1.Image, error) {
	var files bytes.Buffer
	if err := s.writeTar(&files, imageFiles(p)); err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files.Bytes())), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err = mutate.ConfigFile(base, &v1.ConfigFile{
		OS: p.system, Architecture: p.arch, Created: v1.Time{Time: s.time}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"coordd"}, Env: []string{"PATH=/usr/local/bin"}, User: "0:0", WorkingDir: "/var/lib/coordd",
			ExposedPorts: map[string]struct{}{"2379/tcp": {}, "2380/tcp": {}},
			Labels: map[string]string{
				"org.opencontainers.image.title": "coordd", "org.opencontainers.image.description": description,
				"org.opencontainers.image.version": s.version, "org.opencontainers.image.revision": s.commit,
				"org.opencontainers.image.licenses": "Apache-2.0",
			},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: s.time}, CreatedBy: "make dist"}})
}

// writeImage writes an archive with one image. It is an OCI layout with an additional manifest.json,
// which Docker needs if it does not store its images in containerd.
func (s *source) writeImage(w io.Writer, image v1.Image) error {
	m, err := image.Manifest()
	if err != nil {
		return err
	}
	blob := func(d v1.Descriptor) string { return path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex) }
	forDocker, err := json.Marshal(tarball.Manifest{{Config: blob(m.Config), RepoTags: []string{s.imageName()}, Layers: []string{blob(m.Layers[0])}}})
	if err != nil {
		return err
	}
	return s.writeLayout(w, image, entry{name: "manifest.json", mode: 0o644, content: forDocker})
}

// writeIndex writes an archive in which one name stands for the images of all architectures.
func (s *source) writeIndex(w io.Writer, images []v1.Image) error {
	var index v1.ImageIndex = empty.Index
	for _, image := range images {
		config, err := image.ConfigFile()
		if err != nil {
			return err
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: config.Platform()}})
	}
	return s.writeLayout(w, index)
}

// writeLayout writes an archive with the OCI layout of an image or an index, and with further entries.
func (s *source) writeLayout(w io.Writer, content mutate.Appendable, entries ...entry) error {
	dir, err := os.MkdirTemp(s.temp, "layout-")
	if err != nil {
		return err
	}
	names := map[string]string{"org.opencontainers.image.ref.name": s.imageName(), "io.containerd.image.name": s.imageName()}
	top := mutate.AppendManifests(empty.Index, mutate.IndexAddendum{Add: content, Descriptor: v1.Descriptor{Annotations: names}})
	if _, err := layout.Write(dir, top); err != nil {
		return err
	}
	files := os.DirFS(dir)
	err = fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if d.IsDir() {
			entries = append(entries, entry{name: name + "/", mode: 0o755})
			return nil
		}
		data, err := fs.ReadFile(files, name)
		entries = append(entries, entry{name: name, mode: 0o644, content: data})
		return err
	})
	if err != nil {
		return err
	}
	return s.writeTar(w, entries)
}
