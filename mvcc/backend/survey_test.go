package backend

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// Another version of bbolt may keep an empty leaf. That is no damage of the pages.
func TestSurveyFallsBackToFullCheck(t *testing.T) {
	b := open(t, newPath(t), quick())
	for main := int64(2); main < 10; main++ {
		b.AppendRow(rev(main), false, make([]byte, 1700))
	}
	b.AppendRow(rev(10), false, []byte("needle"))
	must.OK(t, advance(b))
	data := must.Get(os.ReadFile(b.Path()))(t)
	count := bytes.Index(data, []byte("needle"))&^(newPageSize-1) + 10 // in the header of the last leaf
	invert(t, b.Path(), data[count], func([]byte) int { return count })

	_, err := b.WriteIndex(t.Context(), func(io.Writer) error { return nil })
	if err == nil || errors.Is(err, errDamaged) || b.Err() != nil {
		t.Errorf("WriteIndex: %v; the backend: %v", err, b.Err())
	}
	invert(t, b.Path(), data[count], func([]byte) int { return count })
	saveIndex(t, b, "index")
}
