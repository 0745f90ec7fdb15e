package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"
	"gopkg.in/ini.v1"

	"github.com/coordd/coordd/pkg/userfile"
)

// sharedFiles are the paths of the two shared files of AWS, which may be missing.
type sharedFiles struct{ config, credentials string }

func (f sharedFiles) String() string { return f.credentials + " or " + f.config }

// profile implements [keySource]. It returns the zero profile if none applies.
func (s settings) profile() (config.SharedConfig, error) {
	ambient := s.IAM || s.env.Credentials.HasKeys()
	if ambient && s.env.SharedConfigProfile == "" {
		// The default profile may describe another server than the one for these keys.
		return config.SharedConfig{}, nil
	}
	p, err := s.files.load(cmp.Or(s.env.SharedConfigProfile, "default"))
	// errors.AsType would also find the error of a missing source_profile.
	if missing, ok := err.(config.SharedConfigProfileNotExistError); ok {
		if ambient {
			return config.SharedConfig{}, nil
		}
		return p, fmt.Errorf("the profile %s is not in %s", missing.Profile, s.files)
	}
	return p, err
}

// load returns a profile with its chain of source_profile.
func (f sharedFiles) load(name string) (config.SharedConfig, error) {
	configText, configErr := readShared(f.config)
	keysText, keysErr := readShared(f.credentials)
	if err := cmp.Or(keysErr, configErr); err != nil {
		return config.SharedConfig{}, err
	}
	profile, err := config.LoadSharedConfigProfile(context.Background(), name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles = []string{f.config}
		o.CredentialsFiles = []string{f.credentials}
	})
	// The SDK removes a quote from each end of a value, which breaks AWS's own example: "/a/program" "an argument".
	for p := &profile; p != nil; p = p.Source {
		p.CredentialProcess = withQuotes(p.CredentialProcess, configText+"\n"+keysText)
	}
	return profile, err
}

// withQuotes returns a credential_process with the quotes that enclose it in the text of the shared files, if any.
func withQuotes(line, text string) string {
	if line == "" {
		return ""
	}
	value := regexp.QuoteMeta(strings.ToValidUTF8(line, "\uFFFD"))
	setting := regexp.MustCompile(`(?m)^\s*(?i:credential_process)\s*[=:]\s*(["'])` + value + `["']\s*(?:[#;]|$)`)
	if m := setting.FindStringSubmatch(text); m != nil {
		return m[1] + line + m[1]
	}
	return line
}

// readShared returns the text of a shared file. It refuses the files that the SDK would silently skip or misread, or
// read without an end.
func readShared(path string) (string, error) {
	text, err := userfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if !bytes.Equal(text, userfile.DecodeText(text)) {
		return "", fmt.Errorf("%s begins with a byte order mark, which the tools of AWS cannot read: save it as UTF-8 without one", path)
	}
	return string(text), err
}

// nestedS3 returns the settings that are indented below "s3 =" in a profile, which the SDK does not pass on.
func (f sharedFiles) nestedS3(profile string) map[string]string {
	file, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, SkipUnrecognizableLines: true}, f.config)
	if err != nil {
		return nil
	}
	section := "profile " + profile
	if profile == "default" && !file.HasSection(section) {
		section = profile
	}
	nested := map[string]string{}
	for _, line := range file.Section(section).Key("s3").NestedValues() {
		if strings.HasPrefix(line, "[") {
			// The library also nests the next profile, if that is indented.
			break
		}
		name, value, _ := strings.Cut(line, "=")
		value, _, _ = strings.Cut(value, " #")
		nested[strings.TrimSpace(name)] = strings.TrimSpace(value)
	}
	return nested
}
