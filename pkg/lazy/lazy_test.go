package lazy

import (
	"runtime"
	"testing"
)

func TestCompilesOnce(t *testing.T) {
	digits := Regexp(`\d+`)
	first := digits()
	if got := first.FindString("a12b"); got != "12" || digits() != first {
		t.Errorf("found %q with %p, and then got %p", got, first, digits())
	}
}

func TestInvalidPatternFailsTests(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the names of test programs end in .exe")
	}
	defer func() {
		if recover() == nil {
			t.Error("no panic")
		}
	}()
	Regexp(`(`)
}
