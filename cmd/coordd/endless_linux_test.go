package main

import (
	"fmt"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testcert"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testport"
)

func TestEndlessFilesAreRefused(t *testing.T) {
	testenv.SkipLong(t)
	ca := testcert.New(t)
	pair := ca.Issue(t.TempDir(), "a", "127.0.0.1")
	folder := t.TempDir()
	for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
		must.OK(t, os.Symlink("/dev/zero", filepath.Join(folder, name)))
	}
	base := testport.Reserve(t, 3)
	address := func(i int) string { return fmt.Sprint("127.0.0.1:", base+i) }
	member := "--unsafe-no-fsync --listen-peer-urls=http://" + address(0) + " --advertise-client-urls=https://" +
		address(1) + " --listen-client-urls=https://" + address(1) + " --cert-file=" + pair.CertFile
	fill := strings.NewReplacer(
		"MEMBER", member+" --key-file="+pair.KeyFile,
		"PROXY", "grpc-proxy start --listen-addr="+address(1)+" --endpoints="+address(2),
		"GET", "get k --endpoints=https://"+address(2),
		"BUCKET", "s3://backups/c?endpoint=https://"+address(2),
		"CAFILE", ca.File,
		"FOLDER", folder,
	)
	for line, limit := range map[string]string{
		"--config-file=/dev/zero":                                      "64 MiB",
		"MEMBER --key-file=/dev/zero":                                  "64 MiB",
		"MEMBER --trusted-ca-file=/dev/zero":                           "64 MiB",
		"MEMBER --trusted-ca-file=CAFILE --client-crl-file=/dev/zero":  "64 MiB",
		"MEMBER --auth-token=jwt,sign-method=HS256,priv-key=/dev/zero": "64 MiB",
		"MEMBER --backup-url=archive --backup-identity-file=/dev/zero": "64 MiB",
		"PROXY --cacert=/dev/zero":                                     "64 MiB",
		"PROXY --resolver-prefix=p --resolver-ttl=5 --resolver-user=u --advertise-client-url=a:1 " +
			"--resolver-password-file=/dev/zero": "64 MiB",
		"GET --secret-file=/dev/zero":            "64 MiB",
		"GET --cacert=/dev/zero":                 "64 MiB",
		"GET --credentials=FOLDER":               "64 MiB",
		"rebuild --dry-run --env-file=/dev/zero": "64 MiB",
		"backup list BUCKET&ca=/dev/zero":        "64 MiB",
		"backup list BUCKET":                     "64 MiB",
		"GET --user=u":                           "64 KiB",
		"put k --endpoints=" + address(2):        "128 MiB",
		"txn --endpoints=" + address(2):          "128 MiB",
	} {
		zeros := must.Get(os.Open("/dev/zero"))(t)
		program := osexec.CommandContext(t.Context(), must.Get(os.Executable())(t), strings.Fields(fill.Replace(line))...)
		program.Dir = t.TempDir()
		program.Env = []string{asProgram + "=1", "AWS_SHARED_CREDENTIALS_FILE=/dev/zero"}
		program.Stdin = zeros
		out, err := program.CombinedOutput()
		if err == nil || !strings.Contains(string(out), "exceeds the limit of "+limit) {
			t.Errorf("%s: got %v and\n%s", line, err, out)
		}
		must.OK(t, zeros.Close())
	}
}
