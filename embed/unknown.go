package embed

// This file decides about the keys of the configuration file that etcd ignores. They have no effect here, either.
// But a member does not start if such a key asks for protection that the member would lack.

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.uber.org/zap"
)

// aboutTLS matches keys that concern TLS, even if they are misspelled.
var aboutTLS = regexp.MustCompile(`(^|[^a-z])(cert|tls|crl|cipher)|(client|peer).?(cert|transport)|transport.?sec|(ca|key).?file|trusted.?ca|allowed.?(cn|host)`)

// ignore returns a warning or a refusal for an unknown key. All known keys must have been applied.
func (l *loader) ignore(key string, data any) (all remarks) {
	if block, ok := data.(map[string]any); ok {
		for _, k := range slices.Sorted(maps.Keys(block)) {
			all.add(l.ignore(key+"."+strings.ToLower(k), block[k]))
		}
		return all
	}
	if aboutTLS.MatchString(key) && !isOff(data) {
		const problem = "is unknown, and ignoring a TLS setting would not be safe"
		switch s := l.intended(key); {
		case s == nil:
			return refuse(key, "%s %s: correct or remove it", key, problem)
		case !l.inEffect(s, data):
			return refuse(key, "%s %s: write it as %s, or remove it", key, problem, s.place())
		}
	}
	l.skip(key, data, "is an unknown key in the configuration file")
	return warn(key, "ignored unknown key in config file",
		zap.String("key", key),
		zap.String("config-file", l.file))
}

// intended returns the setting that an unknown key probably means, or nil.
func (l *loader) intended(key string) *setting {
	key = strings.ReplaceAll(key, "_", "-")
	if s := byKey(l.all, strings.Replace(key, ".ca-file", ".trusted-ca-file", 1)); s != nil { // its name up to etcd 3.3
		return s
	}
	return byFlag(l.all, key[strings.LastIndex(key, ".")+1:])
}

// inEffect reports whether the member behaves as if s had the given value.
func (l *loader) inEffect(s *setting, data any) bool {
	for _, o := range []*TLSOptions{&l.Config.ClientTLS, &l.Config.PeerTLS} {
		if s.value.field == &o.ClientCertAuth && o.TrustedCAFile != "" { // the CA file requires certificates
			return true
		}
	}
	wanted := byKey(settings(newServerConfig()), s.key)
	return wanted != nil && wanted.value.setFile(data) == nil && wanted.value.String() == s.value.String()
}

// place describes the position of the setting in the file.
func (s *setting) place() string {
	if block, name, ok := strings.CutLast(s.key, "."); ok {
		return name + " in the block " + block
	}
	return s.key + " at the top level"
}
