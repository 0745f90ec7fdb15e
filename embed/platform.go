package embed

import (
	"fmt"
	"runtime"
	"strconv"
)

// platform is an operating system with an architecture.
type platform struct {
	system, arch string
	bits         int // size of an address
}

// thisPlatform is the platform for which this program was compiled.
var thisPlatform = platform{runtime.GOOS, runtime.GOARCH, strconv.IntSize}

// check returns an error if a member cannot work on p.
func (p platform) check() error {
	var reason, remedy string
	switch {
	case p.system == "windows":
		reason = "it renames files that are open, which Windows refuses"
		remedy = "on Linux, for example in WSL 2 or in a container"
	case p.bits < 64:
		reason, remedy = "it maps its data file into memory, for which 32-bit addresses are too small", "as a 64-bit program on a 64-bit system"
	default:
		return nil
	}
	return fmt.Errorf("a member cannot run on %s/%s, because %s: run it %s; clients can connect to it from here",
		p.system, p.arch, reason, remedy)
}
