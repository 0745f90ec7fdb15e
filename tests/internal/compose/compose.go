// Package compose reads compose files with the real Docker Compose, which needs no container engine for that.
package compose

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Service has the settings of a service that tests use.
type Service struct {
	User        string
	Command     []string
	Tmpfs       []string
	Environment map[string]string
	Healthcheck struct{ Test []string }
	Ports       []struct {
		HostIP string `json:"host_ip"`
	}
	Volumes []struct{ Type, Source, Target string }
}

// Read returns the services that "docker compose up" would run in a directory, by name, or the error with which it
// would refuse the files.
func Read(t *testing.T, dir string) (map[string]Service, error) {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), testenv.Compose(t), "config", "--format=json")
	cmd.Dir = dir
	cmd.Env = []string{"HOME=" + t.TempDir()}
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("docker compose config: %w: %s", err, &stderr)
	}
	var project struct{ Services map[string]Service }
	must.OK(t, json.Unmarshal(out, &project))
	return project.Services, nil
}
