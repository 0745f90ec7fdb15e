package main

import (
	"io"
	"testing"
)

func TestEachCommandHasAGroup(t *testing.T) {
	for _, c := range newRoot(io.Discard, io.Discard).Commands() {
		if c.GroupID == "" {
			t.Errorf("the command %s has no group: add it to tasks", c.Name())
		}
	}
}
