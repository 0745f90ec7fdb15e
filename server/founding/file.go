package founding

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/coordd/coordd/member"
	"github.com/coordd/coordd/pkg/vfs"
)

// fileName is the name of the file with the state, in the directory of the WAL. So it is lost together
// with the WAL, and a member without its WAL gets a new id.
const fileName = "founding"

// load returns the stored state, or the zero state if there is none.
func load(files vfs.FS, dir string) (state, error) {
	path := filepath.Join(dir, fileName)
	file, err := files.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return state{}, nil
	}
	if err != nil {
		return state{}, fmt.Errorf("founding: %w", err)
	}
	defer file.Close()
	size, err := file.Size()
	if err != nil {
		return state{}, fmt.Errorf("founding: read %s: %w", path, err)
	}
	data := make([]byte, min(size, 1<<20))
	if _, err := file.ReadAt(data, 0); err != nil {
		return state{}, fmt.Errorf("founding: read %s: %w", path, err)
	}
	s, err := decode(data)
	if err != nil {
		return s, fmt.Errorf("%s is damaged: %w; this member has no data yet, so move its data directory away", path, err)
	}
	return s, nil
}

// store replaces the stored state durably.
func store(files vfs.FS, dir string, s state) (err error) {
	path := filepath.Join(dir, fileName)
	temp := path + ".tmp"
	file, err := files.Create(temp)
	if err != nil {
		return fmt.Errorf("founding: %w", err)
	}
	_, err = file.WriteSync(s.encode(), 0)
	if err := errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("founding: write %s: %w", temp, err)
	}
	if err := errors.Join(files.Rename(temp, path), files.SyncDir(dir)); err != nil {
		return fmt.Errorf("founding: replace %s: %w", path, err)
	}
	return nil
}

// MadeFor reports whether the id of a member was made for its WAL directory. Then the member has never
// taken part in its cluster with other files.
func MadeFor(files vfs.FS, dir string, id uint64) bool {
	s, err := load(files, dir)
	return err == nil && s.ID == member.ID(id) && id != 0
}
