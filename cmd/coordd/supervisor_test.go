package main

import "testing"

func TestEndsContainer(t *testing.T) {
	for _, c := range []struct {
		parent int
		name   string
		want   bool
	}{
		{0, "", true}, {1, "docker-init", true}, {1, "sh", true}, {900, "containerd-shim", true},
		{1, "systemd", false}, {1, "supervisord", false}, {900, "bash", false}, {900, "", false},
	} {
		if got := endsContainer(c.parent, c.name); got != c.want {
			t.Errorf("the parent %d, %q: got %v", c.parent, c.name, got)
		}
	}
}
