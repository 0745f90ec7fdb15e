package main

import (
	"os"
	"strings"
	"testing"
)

func TestExampleIsShort(t *testing.T) {
	for _, x := range []struct {
		file, from string
		most       int
	}{{"main.go", "", 100}, {"main_test.go", "func Test", 25}} {
		text, err := os.ReadFile(x.file)
		_, counted, _ := strings.Cut(string(text), x.from)
		if lines := strings.Count(counted, "\n"); err != nil || lines > x.most {
			t.Errorf("%s: got %d lines, %v, want at most %d", x.file, lines, err, x.most)
		}
	}
}
