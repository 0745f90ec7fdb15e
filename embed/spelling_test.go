package embed

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestValuesAsTyped(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	file := "data-dir: ~/data\nquota-backend-bytes: 8GiB\nelection-timeout: 2s\nauth-token-ttl: 1m\n" +
		"grpc-keepalive-interval: 1 day\nmax-txn-ops: 0x80\n" +
		"max-snapshot-rate: 10MB\nmax-client-request-rate: 1MiB\n"
	if err := os.WriteFile(filepath.Join(home, "c.yaml"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	flags := strings.Split("--"+strings.NewReplacer(": ", "=", "\n", "|--").Replace(strings.TrimSpace(file)), "|")
	for _, args := range [][]string{flags, {"--config-file=~/c.yaml"}} {
		l, err := Load(args, nil)
		if err != nil {
			t.Fatal(err)
		}
		c := l.Config
		if c.Dir != filepath.Join(home, "data") || c.QuotaBytes != 8<<30 || c.ElectionTimeout != 2*time.Second ||
			c.MaxSnapshotRate != 10e6 || c.MaxClientRequestRate != 1<<20 ||
			c.AuthTokenTTL != 60 || c.KeepAliveInterval != 24*time.Hour || c.MaxTxnOps != 128 {
			t.Errorf("%q: got %+v", args, c)
		}
	}
	if _, err := Load([]string{"--quota-backend-bytes=8G"}, nil); err == nil || !strings.Contains(err.Error(), "GiB") {
		t.Errorf("an ambiguous unit: %v", err)
	}
	if _, err := Load([]string{"--max-txn-ops=0200"}, nil); err == nil || !strings.Contains(err.Error(), "leading zero") {
		t.Errorf("a number that could be octal: %v", err)
	}
}

// A command that loads a member's settings may run as another user.
func TestHomeComesFromGivenVariables(t *testing.T) {
	home := t.TempDir()
	l, err := Load([]string{"--data-dir=~/data"}, []string{"HOME=" + home, "USERPROFILE=" + home})
	if err != nil || l.Config.Dir != filepath.Join(home, "data") {
		t.Errorf("got %+v, %v", l, err)
	}
}

// Templates put all values in quotes.
func TestNumbersInQuotes(t *testing.T) {
	l, err := loadText(t, "election-timeout: '2000'\nquota-backend-bytes: \"-1\"")
	if err != nil || l.Config.ElectionTimeout != 2*time.Second || l.Config.QuotaBytes != -1 {
		t.Errorf("got %+v, %v", l, err)
	}
}
