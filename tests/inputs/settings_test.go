package inputs

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// settings are values by flag. A value is a string, an int, a bool, a time.Duration or a []string. Texts may contain
// the ports $C, $P and $M, and the files $CERT, $KEY and $CA.
type settings map[string]any

// choices are the values of a flag that the given minor releases of etcd have. In the releases in experimental, the
// flag has that prefix.
type choices struct {
	flag, releases, experimental string
	values                       []any
}

func of(values ...any) []any { return values }

var (
	bools = of(true, false)
	times = of(0*time.Second, 50*time.Millisecond, 90*time.Second)
)

var allChoices = []choices{
	{"data-dir", "567", "", of("", "d", "./a b/", "x/y/../z", "dä")},
	{"wal-dir", "567", "", of("", "w")},
	{"initial-cluster-token", "567", "", of("", "t", "a b", "12", `"q"`)},
	{"initial-cluster-state", "567", "", of("new")},
	{"listen-client-urls", "567", "", of("http://127.0.0.1:$C, http://127.0.0.2:$C", " HTTP://127.0.0.1:$C", "http://127.0.0.1:$C,http://127.0.0.1:$C", "http://127.0.0.1:$C,unix://s:0")},
	{"advertise-client-urls", "567", "", of("http://localhost:$C, http://127.0.0.1:$C", "HTTP://LocalHost:$C", "unix://s:0")},
	{"listen-metrics-urls", "567", "", of("", "http://127.0.0.1:$M")},
	{"listen-client-http-urls", "567", "", of("")},
	{"snapshot-count", "567", "", of(0, 5, 100000)},
	{"max-snapshots", "567", "", of(0, 5)},
	{"max-wals", "567", "", of(0, 9)},
	{"quota-backend-bytes", "567", "", of(0, -1, 1<<30, 9<<30)},
	{"max-txn-ops", "567", "", of(4, 128, 1000)},
	{"max-request-bytes", "567", "", of(10000, 32<<20)},
	{"max-concurrent-streams", "567", "", of(0, 100)},
	{"backend-batch-limit", "567", "", of(0, 1, -1)},
	{"backend-batch-interval", "567", "", times},
	{"backend-bbolt-freelist-type", "567", "", of("", "map", "array", "hashmap")},
	{"grpc-keepalive-min-time", "567", "", of(0*time.Second, -time.Second, time.Minute)},
	{"grpc-keepalive-interval", "567", "", of(0*time.Second, -time.Second, time.Minute)},
	{"grpc-keepalive-timeout", "567", "", of(0*time.Second, -time.Second, time.Minute)},
	{"auto-compaction-mode", "567", "", of("periodic", "revision")},
	{"auto-compaction-retention", "567", "", of("", "0", "8", "+1", "30m", "1.5h")},
	{"pre-vote", "567", "", bools},
	{"initial-election-tick-advance", "567", "", bools},
	{"strict-reconfig-check", "567", "", bools},
	{"enable-pprof", "567", "", bools},
	{"enable-grpc-gateway", "567", "", bools},
	{"force-new-cluster", "567", "", of(false)},
	{"metrics", "567", "", of("", "basic", "extensive", "Basic")},
	{"cors", "567", "", of("", "*", "http://a.test:1", "http://b.test:1, http://a.test:1", "http://b.test:1", "HTTP://a.test:1")},
	{"host-whitelist", "567", "", of("*", "127.0.0.1", "127.0.0.1,a.test")},
	{"auth-token", "567", "", of("", "simple", "simple,ttl=5m", "jwt,priv-key=$KEY,sign-method=ES256", "jwt,pub-key=$CERT,priv-key=$KEY,sign-method=ES256,ttl=0")},
	{"auth-token-ttl", "567", "", of(0, 10, 2_000_000_000)},
	{"bcrypt-cost", "567", "", of(4, 12)},
	{"logger", "567", "", of("zap")},
	{"log-level", "567", "", of("", "info", "INFO", "debug")},
	{"log-format", "67", "", of("", "json")},
	{"log-outputs", "567", "", of([]string{"default"}, []string{"stdout"}, []string{"stderr", "stderr"}, []string{"a.log", "stderr"})},
	{"cipher-suites", "567", "", of([]string{"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_AES_128_GCM_SHA256"})},
	{"tls-min-version", "567", "", of("", "TLS1.2")},
	{"tls-max-version", "567", "", of("", "TLS1.2", "TLS1.3")},
	{"self-signed-cert-validity", "567", "", of(1, 200)},
	{"auto-tls", "567", "", bools},
	{"peer-auto-tls", "567", "", bools},
	{"discovery-srv", "567", "", of("")},
	{"v2-deprecation", "567", "", of("write-only")},
	{"max-learners", "67", "", of(1, 3)},
	{"feature-gates", "67", "", of("", "LeaseCheckpoint=false", " InitialCorruptCheck = T ,", "CompactHashCheck=false,InitialCorruptCheck=true")},
	{"enable-v2", "5", "", bools},
	{"proxy", "5", "", of("off")},
	{"proxy-failure-wait", "5", "", of(5000)},
	{"discovery", "56", "", of("")},
	{"discovery-fallback", "5", "", of("exit", "proxy")},
	{"initial-corrupt-check", "", "56", bools},
	{"compact-hash-check-enabled", "", "56", bools},
	{"enable-lease-checkpoint", "", "56", bools},
	{"enable-lease-checkpoint-persist", "", "56", of(false)},
	{"txn-mode-write-with-shared-buffer", "", "56", bools},
	{"stop-grpc-service-on-defrag", "", "56", bools},
	{"corrupt-check-time", "67", "56", of(0*time.Second, time.Hour)},
	{"compact-hash-check-time", "67", "56", of(time.Hour)},
	{"compaction-batch-limit", "67", "56", of(0, 10)},
	{"compaction-sleep-interval", "67", "6", times},
	{"watch-progress-notify-interval", "67", "56", times},
	{"downgrade-check-time", "67", "56", times},
	{"warning-apply-duration", "67", "56", times},
	{"warning-unary-request-duration", "67", "6", times},
	{"bootstrap-defrag-threshold-megabytes", "67", "56", of(0, 100)},
	{"snapshot-catchup-entries", "67", "", of(0, 10)},
	{"peer-skip-client-san-verification", "67", "56", bools},
	{"memory-mlock", "67", "56", of(false)},
	{"enable-distributed-tracing", "67", "56", of(false)},
	{"distributed-tracing-sampling-rate", "67", "56", of(-1, 100)},
	{"distributed-tracing-service-name", "67", "56", of("", "s")},
}

// basics returns the settings of a member that starts quickly on its own ports.
func basics() settings {
	return settings{
		"name": "m", "heartbeat-interval": 10, "election-timeout": 100, "unsafe-no-fsync": true,
		"listen-client-urls": "http://127.0.0.1:$C", "advertise-client-urls": "http://127.0.0.1:$C",
		"listen-peer-urls": "http://127.0.0.1:$P", "initial-advertise-peer-urls": "http://127.0.0.1:$P",
	}
}

// settings returns random settings for a release such as "3.6".
func (d dice) settings(release string) settings {
	s := basics()
	for _, c := range allChoices {
		var names []string
		if strings.Contains(c.releases, release[2:]) {
			names = append(names, c.flag)
		}
		if strings.Contains(c.experimental, release[2:]) {
			names = append(names, "experimental-"+c.flag)
		}
		if len(names) > 0 && d.oneIn(3) {
			s[d.pick(names...)] = c.values[d.IntN(len(c.values))]
		}
	}
	name := d.pick("m", "node-1.test", "7", "a b", "ä")
	s["name"] = name
	if !d.oneIn(4) {
		s["initial-cluster"] = fmt.Sprintf(d.pick("%s=http://127.0.0.1:$P", "%s=http://127.0.0.1:$P,", ",%s= HTTP://127.0.0.1:$P",
			"%s=http://LOCALHOST:$P", "%s=http://[::ffff:127.0.0.1]:$P", "%.0sdefault=http://localhost:2380"), name)
	}
	if d.oneIn(6) {
		s["enable-log-rotation"], s["log-outputs"] = true, []string{"stderr", "a.log"}
	}
	if d.oneIn(4) {
		s["listen-client-urls"], s["cert-file"], s["key-file"] = "https://127.0.0.1:$C", "$CERT", "$KEY"
		if d.oneIn(2) {
			s["trusted-ca-file"], s["client-cert-auth"] = "$CA", d.oneIn(2)
		}
	}
	return s
}

// input is what a server gets.
type input struct {
	args, env []string
	file      string // content of the file c.yaml
}

func (in input) String() string {
	return fmt.Sprintf("arguments %q\nvariables %q\n%s", in.args, in.env, in.file)
}

// spell returns the settings in a random form.
func (d dice) spell(s settings) input {
	flags := slices.Sorted(maps.Keys(s))
	d.Shuffle(len(flags), func(i, j int) { flags[i], flags[j] = flags[j], flags[i] })
	if d.oneIn(3) {
		if d.oneIn(2) {
			return input{env: []string{"ETCD_CONFIG_FILE=c.yaml", "ETCD_NAME=ignored"}, file: d.file(flags, s)}
		}
		return input{args: []string{"--config-file", "c.yaml", "--max-txn-ops=2"}, file: d.file(flags, s)}
	}
	var in input
	for _, name := range flags {
		flag, text := d.pick("--", "-")+name, d.text(s[name])
		_, isBool := s[name].(bool)
		switch {
		case d.oneIn(3):
			in.env = append(in.env, "ETCD_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+text)
		case name == "feature-gates":
			for gate := range strings.SplitSeq(text, ",") {
				in.args = append(in.args, flag, gate)
			}
		case s[name] == true && d.oneIn(2):
			in.args = append(in.args, flag+"=false", flag)
		case isBool || d.oneIn(2):
			in.args = append(in.args, flag+"="+text)
		default:
			in.args = append(in.args, flag, text)
		}
	}
	return in
}

// text returns a value for a flag or a variable.
func (d dice) text(value any) string {
	switch v := value.(type) {
	case bool:
		return d.boolean(v)
	case int:
		return fmt.Sprintf(d.pick("%d", "%d", "%#x", "%#X"), v) // coordd refuses a leading zero, see docs/differences.md
	case time.Duration:
		return d.pick(v.String(), fmt.Sprint(v.Seconds(), "s"), fmt.Sprint(v.Milliseconds(), "ms"))
	case []string:
		return strings.Join(v, ",")
	}
	return value.(string)
}

// file returns a configuration file with the given flags.
func (d dice) file(flags []string, s settings) string {
	lines, blocks := []string{d.pick("", "---", "# comment", "\ufeff", "unknown: 1")}, map[string][]string{}
	for _, flag := range flags {
		key, peer := strings.CutPrefix(flag, "peer-")
		line := d.pick(key, key, `"`+key+`"`) + ": " + d.yaml(s[flag])
		switch {
		case peer:
			blocks["peer"] = append(blocks["peer"], line)
		case slices.Contains([]string{"cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "auto-tls"}, key):
			blocks["client"] = append(blocks["client"], line)
		case strings.HasPrefix(key, "max-") && d.oneIn(2):
			lines = append(lines, strings.ToUpper(key)+": "+d.yaml(s[flag]))
		default:
			lines = append(lines, line+d.pick("", " ", " # comment"))
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(blocks)) {
		lines = append(lines, kind+"-transport-security:"+d.pick(" {"+strings.Join(blocks[kind], ", ")+"}", "\n  ca-file:\n  "+strings.Join(blocks[kind], "\n  ")))
	}
	return strings.Join(lines, d.pick("\n", "\r\n"))
}

// yaml returns a value for the file.
func (d dice) yaml(value any) string {
	b, _ := json.Marshal(value) // all values have a form in JSON
	switch v := value.(type) {
	case bool:
		if v {
			return d.pick("true", "yes", "On")
		}
		return d.pick("false", "no", "Off")
	case int:
		return d.text(v)
	case string:
		if strings.ContainsAny(v, `,*"`) || v == "off" || v != "" && strings.Trim(v, "+0123456789") == "" {
			return "'" + v + "'"
		}
		return d.pick(string(b), v)
	}
	return string(b)
}
