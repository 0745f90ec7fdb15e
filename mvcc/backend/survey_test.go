package backend

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// A key that the survey does not understand is no damage of the pages.
func TestSurveyFallsBackToFullCheck(t *testing.T) {
	b := open(t, newPath(t), quick())
	for main := int64(2); main < 10; main++ {
		b.AppendRow(rev(main), false, make([]byte, 1700))
	}
	must.OK(t, advance(b))
	data := must.Get(os.ReadFile(b.Path()))(t)
	key := EncodeRowKey(RowID{Revision: rev(2)})
	inBranchAndLeaf := []int{bytes.Index(data, key.Bytes()), bytes.LastIndex(data, key.Bytes())}
	changeSeparator := func() {
		for _, at := range inBranchAndLeaf {
			invert(t, b.Path(), 1, func([]byte) int { return at + 8 })
		}
	}

	changeSeparator()
	_, err := b.WriteIndex(t.Context(), func(io.Writer) error { return nil })
	if err == nil || errors.Is(err, errDamaged) || b.Err() != nil {
		t.Errorf("WriteIndex: %v; the backend: %v", err, b.Err())
	}
	changeSeparator()
	saveIndex(t, b, "index")
}
