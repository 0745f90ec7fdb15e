package coorddtest_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/embed/coorddtest"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testbed"
	"github.com/coordd/coordd/internal/test/testenv"
)

// On Windows, these data outgrow the memory map twice, which must not stop the virtual time.
func TestDataGrow(t *testing.T) {
	testenv.SkipLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := coorddtest.Start(t, 1).Client()
		value := strings.Repeat("v", 1<<20)
		for i := range 40 {
			must.Get(c.Put(testbed.Context(t), fmt.Sprint(i), value))(t)
			time.Sleep(time.Second)
		}
		if !exists(t, c, "0") {
			t.Error("the first key is missing")
		}
	})
}
