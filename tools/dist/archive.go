package main

import (
	"archive/tar"
	"io"
	"strings"

	"github.com/klauspost/compress/gzip"
)

// entry is a file, a link, or a directory if its name ends with a slash.
type entry struct {
	name    string
	mode    int64
	content []byte
	link    string // target of a symbolic link
	owner   int    // user and group
}

// writeTar writes entries with the time of the commit.
func (s *source) writeTar(w io.Writer, entries []entry) error {
	archive := tar.NewWriter(w)
	for _, e := range entries {
		h := &tar.Header{
			Typeflag: tar.TypeReg, Name: e.name, Linkname: e.link, Size: int64(len(e.content)),
			Mode: e.mode, Uid: e.owner, Gid: e.owner, ModTime: s.time,
		}
		if e.link != "" {
			h.Typeflag = tar.TypeSymlink
		} else if strings.HasSuffix(e.name, "/") {
			h.Typeflag = tar.TypeDir
		}
		if err := archive.WriteHeader(h); err != nil {
			return err
		}
		if _, err := archive.Write(e.content); err != nil {
			return err
		}
	}
	return archive.Close()
}

// writeArchive writes a compressed archive that has the program in the directory dir.
func (s *source) writeArchive(w io.Writer, dir string, p *program) error {
	compressed := gzip.NewWriter(w)
	err := s.writeTar(compressed, []entry{
		{name: dir + "/", mode: 0o755},
		{name: dir + "/coordd", mode: 0o755, content: p.code},
		{name: dir + "/LICENSES", mode: 0o644, content: p.licenses},
	})
	if err != nil {
		return err
	}
	return compressed.Close()
}
