package embed

import (
	"strconv"
	"strings"

	"github.com/coordd/coordd/internal/base/spelling"
)

// readAsTyped makes the numbers and durations of some settings accept the spellings of the commands. A text that
// etcd accepts keeps its meaning.
func readAsTyped(all []*setting) {
	for _, s := range all {
		v, exact := s.value, s.value.set
		switch v.kind {
		case kindNumber:
			read := spelling.Number(s.flag)
			if v.unit == "ms" {
				read = spelling.Milliseconds
			}
			v.set = func(text string) error {
				if exact(text) == nil {
					return nil
				}
				n, err := read(text)
				if err != nil {
					return err
				}
				return exact(strconv.FormatInt(n, 10))
			}
		case kindDuration:
			read := spelling.Duration
			if s.flag == "backup-retention" || s.flag == "backup-interval" { // with seconds, old backups would be deleted
				read = spelling.LongDuration
			}
			v.set = func(text string) error {
				d, err := read(text)
				if err != nil {
					return err
				}
				return exact(d.String())
			}
		}
	}
}

// expandHome replaces the ~ at the beginning of paths.
func (l *loader) expandHome() error {
	for _, s := range l.all {
		last := s.flag[strings.LastIndexByte(s.flag, '-')+1:]
		if p, ok := s.value.field.(*string); ok && (last == "dir" || last == "file" || last == "path" || s.flag == "backup-url") {
			*p = spelling.Home(*p)
		}
	}
	return nil
}
