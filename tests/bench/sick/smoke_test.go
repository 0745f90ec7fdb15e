package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	testcluster "github.com/coordd/coordd/tests/cluster"
)

func TestMain(m *testing.M) {
	if os.Getenv(trialVariable) != "" {
		main()
		return
	}
	testcluster.Main(m)
}

// Real trials produce all their figures. The test asserts nothing about their values that depends
// on the speed of the machine.
func TestSmoke(t *testing.T) {
	if err := checkMachine(t.Context()); err != nil && os.Getenv("COORDD_TEST_SICK") == "required" {
		t.Fatal(err)
	} else if err != nil {
		t.Skip(err)
	}
	const off, flush = "follower-off+tls+lock", "follower-slowflush"
	file := filepath.Join(t.TempDir(), "results")
	args := []string{
		"-servers", "coordd=" + testcluster.Program(t), "-scenarios", off + "," + flush,
		"-rounds=1", "-parallel=2", "-warm-up=100ms", "-save", file,
	}
	var err error
	for _, span := range []string{"2s", "4s", "8s", "16s"} {
		err = execute(t.Context(), append(args, "-time", span), t.Output(), io.Discard)
		if err == nil || !strings.Contains(err.Error(), errTooBusy.Error()) {
			break
		}
		t.Log(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	p := report{}
	if err := p.load(file); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{off, flush} {
		if v, _ := p[seriesKey{name, coorddServer}].value(localClient, lost); v == 0 {
			t.Errorf("%s: the clients of the sick member noticed nothing", name)
		}
	}
	for _, kind := range []string{ownClient, etcdClient} {
		if v, ok := p[seriesKey{off, coorddServer}].value(kind, twoHolders); !ok || v != 0 {
			t.Errorf("clients %s: the lock had two holders %v times (measured: %v)", kind, v, ok)
		}
	}
}
