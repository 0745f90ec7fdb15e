package embed

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// loadText loads flags, variables or a file, depending on the form of text.
func loadText(t *testing.T, text string) (*Loaded, error) {
	t.Helper()
	switch {
	case strings.HasPrefix(text, "--"):
		return load(t, strings.Split(text, " "), nil)
	case strings.Contains(text, "ETCD_"), strings.Contains(text, "COORDD_"):
		return load(t, nil, strings.Split(text, " "))
	}
	file := filepath.Join(t.TempDir(), "c.yaml")
	wantNoError(t, os.WriteFile(file, []byte(text), 0o600), text)
	return load(t, []string{"--config-file", file}, nil)
}

const peerBlock = "listen-peer-urls: https://127.0.0.1:1\npeer-transport-security:\n  cert-file: c\n  key-file: k\n"

func TestSpellingsOfSettings(t *testing.T) {
	for text, clean := range map[string]string{
		"--experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s": "--feature-gates=InitialCorruptCheck=true --watch-progress-notify-interval=5s",

		"--feature-gates=WriteRetry=false --feature-gates=LeaseCheckpoint=false": "--feature-gates=WriteRetry=false,LeaseCheckpoint=false",
		"--experimental-compaction-batch-limit=8 --compaction-batch-limit=0x8":   "--compaction-batch-limit=8",
		"--debug --log-level=info --logger=capnslog --log-output=stdout":         "--log-level=debug --log-outputs=stdout",
		"--name=a --initial-cluster=default=http://localhost:2380":               "--name=a",
		"--auto-compaction-mode=revision --auto-compaction-retention=1s":         "--auto-compaction-mode=revision --auto-compaction-retention=1000000000",

		"ETCD_EXPERIMENTAL_MEMORY_MLOCK=1":            "--memory-mlock",
		"\ufeffETCD_NAME=a ETCD_PROXY=off":            "--name=a",
		"experimental-corrupt-check-time: 1000000000": "--corrupt-check-time=1s",
		"experimental-snapshot-catch-up-entries: 7":   "--snapshot-catchup-entries=7",
		"--max-request-bytes=268435456":               "--max-request-bytes=134217728",
		"--auth-token-ttl=10000000000":                "--auth-token-ttl=1000000000",
		"--watch-progress-notify-interval=1ms":        "--watch-progress-notify-interval=100ms",
		"--listen-peer-urls=HTTP://127.0.0.1:1":       "--listen-peer-urls=http://127.0.0.1:1",
		"--grpc-keepalive-timeout=-1s":                "--grpc-keepalive-timeout=0 --grpc-keepalive-interval=0",
		"--grpc-keepalive-interval=-1s":               "--grpc-keepalive-interval=0",
		"--data-dir=x/../d":                           "--data-dir=d",
		"\ufeffName: a\r\n":                           "--name=a",
		"auth-token: ''":                              "--auth-token=",
		"listen-client-urls: http://[::1]:1":          "--listen-client-urls=http://[::1]:1 --advertise-client-urls=http://[::1]:1",
		"initial-cluster:\njoin: h:1\nexpect: 1":      "--join=h:1 --expect=1",

		"--downgrade-check-time=0 --log-format= --auth-token=simple,ttl=1m":         "",
		"proxy: off\nenable-v2: true\ndiscovery:\ndiscovery-fallback: proxy":        "",
		"auto-compaction-retention: ''\ninitial-cluster-state: ''\nmax-txn-ops: ''": "",
		"client-transport-security:\nclient-cert-auth: false\n---\n":                "",

		peerBlock + "  trusted-ca-file: a\n  ca-file: a\n  peer-client-cert-auth: true": peerBlock + "  trusted-ca-file: a",
	} {
		got, err := loadText(t, text)
		want, cleanErr := loadText(t, clean)
		if err != nil || cleanErr != nil {
			t.Errorf("%q: %v, %v", text, err, cleanErr)
		} else if g, w := texts(got.Config.resolved()), texts(want.Config.resolved()); !slices.Equal(g, w) {
			t.Errorf("%q:\ngot  %q\nwant %q", text, g, w)
		}
	}
}

func TestMisleadingSettings(t *testing.T) {
	for text, want := range map[string]string{
		"--experimental-memory-mlock --memory-mlock=false": "its replacement --memory-mlock is false",
		"--experimental-corrupt-check-time=soon":           "--experimental-corrupt-check-time is \"soon\"",
		"--backup-retention=7":                             "as in 7d",
		"--backup-retention=6M":                            "months or minutes",
		"backup-retention: 2592000":                        "as in 7d",
		"--proxy=on":                                       "v2 proxy",
		"--discovery=https://d.test/1":                     "v2 discovery",
		"--wal-dir --client-cert-auth":                     `begins or ends with "--"`,
		"ETCD_DATA_DIR=d\r":                                `begins or ends with "\r"`,
		`ETCD_NAME="a"`:                                    "begins or ends with",
		"name: 010":                                        "YAML reads 010 as the number 8",
		"socket-options:\n\treuse-port: true":              "line 2 is indented with a tab",
		"name:\u00a0a\ndata-dir: d":                        "line 1 has a no-break space",
		"name: no":                                         "must be a text",
		"data–dir: d":                                      "not ASCII",
		"client-cert-auth: true":                           "client-cert-auth in the block client-transport-security",
		"peer_crl_file: f":                                 "crl-file in the block peer-transport-security",
		"client-transport-securty: {trusted-ca-file: a}":   "would not be safe",
		"name: a\n---\n" + peerBlock:                       "second document",
		peerBlock + "  peer-client-cert-auth: true":        "client-cert-auth in the block peer-transport-security",
		peerBlock + "  ca-file: a":                         "write it as trusted-ca-file",
		peerBlock + "  trusted-ca-file: a\n" + peerBlock:   "peer-transport-security is set twice",

		"--experimental-initial-corrupt-check --feature-gates=InitialCorruptCheck=false": "set only one",
	} {
		if _, err := loadText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestNameWithInvalidUTF8(t *testing.T) {
	l, err := Load([]string{"--name", "caf\xe9", "--data-dir", t.TempDir()}, nil)
	if err != nil || !strings.Contains(fmt.Sprint(l.Notes), "not valid UTF-8") {
		t.Errorf("got %v, %v", l, err)
	}
}

// etcd has run with these flags, so its directory has the quote.
func TestOddSettingsWithData(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d'")
	wal := filepath.Join(dir, "member", "wal")
	wantNoError(t, os.MkdirAll(wal, 0o700), wal)
	wantNoError(t, os.WriteFile(filepath.Join(wal, "0000000000000000-0000000000000000.wal"), nil, 0o600), wal)
	l, err := Load([]string{"--data-dir", dir, "--discovery=https://d.test/1"}, nil)
	if err != nil || l.Config.Dir != dir || !strings.Contains(fmt.Sprint(l.Notes), "begins or ends with") {
		t.Errorf("got %v, %v", l, err)
	}
}

func TestCommonNameWithComma(t *testing.T) {
	l, err := loadText(t, peerBlock+"  trusted-ca-file: a\n  allowed-cn: ['A, Inc.']")
	if err != nil || !slices.Equal(l.Config.PeerTLS.AllowedCNs, []string{"A, Inc."}) {
		t.Errorf("got %v, %v", l, err)
	}
}

func TestLeadingZeroIsNotOctal(t *testing.T) {
	for text, want := range map[string]string{
		"--max-txn-ops=010":                   "leading zero",
		"--election-timeout=01000":            "leading zero",
		"--quota-backend-bytes=01000000":      "leading zero",
		"--leader-priority=-010":              "leading zero",
		"--experimental-max-learners=010":     "leading zero",
		"COORDD_BACKUP_KEEP=010":              "leading zero",
		"backup-keep: 010":                    "YAML reads 010 as the octal number 8",
		"auto-compaction-retention: 010":      "octal",
		"experimental-max-learners: 010":      "octal",
		"a: &a {expect: 010}\n<<: *a":         "octal",
		"discovery-config: {token: 010}":      "discovery-config.token: YAML reads 010 as the number 8",
		"discovery-config: {token: 12345e10}": "in quotes",
	} {
		if _, err := loadText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
	for _, text := range []string{"--backup-keep=05", "--backup-keep=+5", "backup-keep: 05", "backup-keep: 5e0"} {
		if l, err := loadText(t, text); err != nil || l.Config.Backup.Keep != 5 {
			t.Errorf("%q: got %v, %v", text, l, err)
		}
	}
}
