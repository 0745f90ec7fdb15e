package top

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"
)

func TestRenderFits(t *testing.T) {
	f := Frame{Members: []Member{{Name: "m1", Error: strings.Repeat("error ", 50)}}, Methods: []Method{{Name: "Put", PerSecond: 1200, MedianUs: 1500}}}
	for i := range 100 {
		f.Prefixes = append(f.Prefixes, Rate{Name: strings.Repeat("鍵", i), PerSecond: 1})
		f.Locks = append(f.Locks, Rate{Name: fmt.Sprint("lock", i), Waiting: 3})
	}
	for _, size := range [][2]int{{1, 1}, {20, 5}, {60, 24}, {80, 24}, {300, 80}} {
		text := Render(f, size[0], size[1])
		lines := strings.Split(text, "\n")
		for _, line := range lines {
			if ansi.StringWidth(line) > size[0] || len(lines) > size[1] {
				t.Fatalf("does not fit into %v:\n%s", size, text)
			}
		}
		if size[1] >= 24 && (!strings.Contains(text, "1.5 ms") || !strings.Contains(text, "lock0")) {
			t.Errorf("a table is missing with %v:\n%s", size, text)
		}
	}
}

// A key changes the next measurements, and another one ends the program and its measurement.
func TestKeys(t *testing.T) {
	keys, keyboard := io.Pipe()
	defer keyboard.Close()
	pressed := false
	err := Run(t.Context(), keys, new(bytes.Buffer), Frame{}, 2, func(ctx context.Context, depth int) (Frame, error) {
		switch {
		case !pressed:
			pressed = true
			_, _ = io.WriteString(keyboard, "+")
		case depth == 3:
			_, _ = io.WriteString(keyboard, "q")
			<-ctx.Done()
		}
		return Frame{}, ctx.Err()
	})
	if err != nil {
		t.Error(err)
	}
}
