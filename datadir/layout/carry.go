package layout

import (
	"os"
	"path/filepath"
)

// Carry creates the markers with the fate [Carried] in the folder of a new member, if the folder of the old one may
// have them. The caller must sync the new folder.
func (s Swap) Carry(from, to string) error {
	for _, name := range s.Names(InMember, Carried) {
		if !MayExist(filepath.Join(from, name)) {
			continue
		}
		if err := os.WriteFile(filepath.Join(to, name), nil, 0o600); err != nil {
			return err
		}
	}
	return nil
}
