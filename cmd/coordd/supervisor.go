package main

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
)

// Names of processes, which Linux cuts after 15 bytes.
var (
	// containerParents start the main process of a container.
	containerParents = []string{
		"containerd-shim", "conmon", "docker-init", "podman-init", "catatonit", "tini", "dumb-init",
	}
	shells = []string{"sh", "ash", "bash", "dash"}
)

// containerPID returns the id of this process if it is the main process of a container, and otherwise 0.
func containerPID() int {
	if runtime.GOOS != "linux" {
		return 0
	}
	// A parent without a name is none of the known ones.
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	if !endsContainer(os.Getppid(), strings.TrimSpace(string(name))) {
		return 0
	}
	return os.Getpid()
}

// endsContainer reports whether a container ends with the child of a process. Files such as /.dockerenv do not show
// that: a container with a service manager or a terminal is like a machine, on which a member can be stopped.
func endsContainer(parent int, name string) bool {
	// A parent outside the container has the id 0.
	return parent == 0 || slices.Contains(containerParents, name) || parent == 1 && slices.Contains(shells, name)
}
