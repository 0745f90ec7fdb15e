package remote

import (
	"fmt"
	"os"
	"strings"
)

// environment has the variables of [Driver.Environ] that differ from those of the process, by name.
type environment map[string]string

func newEnvironment(environ []string) environment {
	e := environment{}
	for _, v := range environ {
		if name, value, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") && value != os.Getenv(name) {
			e[name] = value
		}
	}
	return e
}

// has reports whether a variable differs from that of the process.
func (e environment) has(name string) bool {
	_, ok := e[name]
	return ok
}

// get is like os.Getenv.
func (e environment) get(name string) string {
	if e.has(name) {
		return e[name]
	}
	return os.Getenv(name)
}

// all is like os.Environ. Of two values of a variable, the last one counts.
func (e environment) all() []string {
	all := os.Environ()
	for name, value := range e {
		all = append(all, name+"="+value)
	}
	return all
}

// checkIAM returns an error if credentials.IAM would use another value than get returns. That type prefers these
// variables of the process to its own fields.
func (e environment) checkIAM() error {
	for _, name := range []string{
		"AWS_WEB_IDENTITY_TOKEN_FILE",
		"AWS_ROLE_ARN",
		"AWS_ROLE_SESSION_NAME",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
		"AWS_CONTAINER_CREDENTIALS_FULL_URI",
		"AWS_CONTAINER_AUTHORIZATION_TOKEN",
		"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
	} {
		if e.has(name) && os.Getenv(name) != "" {
			return fmt.Errorf("%s has another value here than in the member's settings: run unset %[1]s", name)
		}
	}
	return nil
}
