package remote

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"strings"
	"unicode"

	"github.com/coordd/coordd/internal/base/spelling"
	"github.com/coordd/coordd/internal/base/userfile"
	"github.com/coordd/coordd/internal/base/workdir"
	"github.com/coordd/coordd/pkg/usertext"
)

var (
	lineEnd     = regexp.MustCompile(`\r\n?|\n`)
	sectionLine = regexp.MustCompile(`^\[([^\]]*)\]`)
	// valueText matches a value with its quotes, if any. A comment needs a space before it, because
	// # and ; can be parts of a secret.
	valueText = regexp.MustCompile("^(?:\"([^\"]*)\"|'([^']*)'|`([^`]*)`|(.*?))(?:\\s+[#;].*)?$")
)

// section has settings by their names in lower case. A nested one has a name like "s3.endpoint_url".
type section map[string]string

// profiles are the contents of the two shared files of AWS.
type profiles struct {
	sections map[string]section // by names like "profile default" or "services local"
	// paths names the files in messages.
	paths string
}

func profileName() string { return cmp.Or(os.Getenv("AWS_PROFILE"), "default") }

func (p profiles) profile(name string) section { return p.sections["profile "+name] }

// endpoints returns the URLs of the servers that a profile names. Each may be empty.
func (p profiles) endpoints(profile section) (s3, sts string) {
	if strings.EqualFold(cmp.Or(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), profile["ignore_configured_endpoint_urls"]), "true") {
		return "", ""
	}
	services := p.sections["services "+profile["services"]]
	return cmp.Or(services["s3.endpoint_url"], profile["s3.endpoint_url"], profile["endpoint_url"]), services["sts.endpoint_url"]
}

// hasRole reports whether a profile has a role that needs nobody to type a code.
func (s section) hasRole() bool { return s["role_arn"] != "" && s["mfa_serial"] == "" }

// readProfiles reads the shared files, which may be missing. With an error, it returns what it could read.
func readProfiles(dir workdir.Dir) (profiles, error) {
	configPath := dir.Abs(spelling.Home(cmp.Or(os.Getenv("AWS_CONFIG_FILE"), "~/.aws/config")))
	keysPath := dir.Abs(spelling.Home(cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), "~/.aws/credentials")))
	config, configErr := readSections(configPath)
	keys, keysErr := readSections(keysPath)
	if errors.Is(configErr, fs.ErrNotExist) {
		configPath, configErr = configPath+" (missing)", nil
	}
	if errors.Is(keysErr, fs.ErrNotExist) {
		keysPath, keysErr = keysPath+" (missing)", nil
	}
	if config["profile default"] == nil {
		config["profile default"] = config["default"]
	}
	for name, settings := range keys {
		merged := section{}
		maps.Copy(merged, config["profile "+name])
		maps.Copy(merged, settings)
		config["profile "+name] = merged
	}
	return profiles{config, keysPath + " or " + configPath}, cmp.Or(keysErr, configErr)
}

// readSections reads a file in the INI format of AWS. The map is never nil.
//
// It does not use gopkg.in/ini.v1. That library nests every indented line below an empty value, even
// the next profile with its keys. It also takes some comments for values, and its errors quote secrets.
func readSections(path string) (map[string]section, error) {
	all := map[string]section{}
	text, err := userfile.Read(path)
	if err != nil {
		return all, err
	}
	current := section{}
	parent, parentIndent := "", 0 // a setting without a value, below which others may be nested
	for i, raw := range lineEnd.Split(string(usertext.Decode(text)), -1) {
		line := strings.TrimSpace(raw)
		if line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		if header := sectionLine.FindStringSubmatch(line); header != nil {
			name := strings.Join(strings.Fields(strings.ReplaceAll(header[1], `"`, "")), " ")
			if all[name] == nil {
				all[name] = section{}
			}
			current, parent = all[name], ""
			continue
		}
		name, value, ok := parseSetting(line)
		switch indent := len(raw) - len(strings.TrimLeftFunc(raw, unicode.IsSpace)); {
		case !ok: // the line may have a secret, so the error does not repeat it
			return all, fmt.Errorf("line %d of %s is neither [PROFILE] nor NAME = VALUE: correct it", i+1, path)
		case parent != "" && indent > parentIndent && !strings.HasPrefix(name, "aws_"):
			current[parent+"."+name] = value
		case value == "":
			parent, parentIndent = name, indent
		default:
			current[name], parent = value, ""
		}
	}
	return all, nil
}

func parseSetting(line string) (name, value string, ok bool) {
	i := strings.IndexAny(line, "=:")
	if i <= 0 {
		return "", "", false
	}
	name, value = strings.ToLower(strings.TrimSpace(line[:i])), strings.TrimSpace(line[i+1:])
	if strings.HasPrefix(value, "# ") || strings.HasPrefix(value, "; ") {
		return name, "", true
	}
	return name, cmp.Or(valueText.FindStringSubmatch(value)[1:]...), true
}
