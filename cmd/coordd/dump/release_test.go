package dump

import (
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/internal/test/must"
)

// Release 0.6.0 has written the files in testdata/0.6.0, from one cluster. Never edit or regenerate them.
//
//	keys.json        coordd get "" --prefix -w json
//	all.dump         coordd dump ""
//	apisix.dump      coordd dump /apisix/
//	odd-prefix.dump  coordd dump "odd "
//	empty.dump       coordd dump none/
//	terminal.dump    coordd dump "" --at now --debug --user root, in a terminal, with all its messages
func TestDumpsOfRelease060(t *testing.T) {
	file := func(name string) string { return string(must.Get(os.ReadFile("testdata/0.6.0/" + name))(t)) }
	var stored struct{ Kvs []*kvpb.KeyValue }
	must.OK(t, json.Unmarshal([]byte(file("keys.json")), &stored))
	stored.Kvs = slices.DeleteFunc(stored.Kvs, func(kv *kvpb.KeyValue) bool { return kv.Lease != 0 })
	if len(stored.Kvs) < 200 {
		t.Fatalf("only %d keys", len(stored.Kvs))
	}
	for name, prefix := range map[string]string{
		"all.dump": "", "apisix.dump": "/apisix/", "odd-prefix.dump": "odd ", "empty.dump": "none/",
		"terminal.dump": "",
	} {
		want := pairs{}
		for _, kv := range stored.Kvs {
			if strings.HasPrefix(string(kv.Key), prefix) {
				want[string(kv.Key)] = string(kv.Value)
			}
		}
		expect(t, file(name), Options{}, want)

		// People compare a new dump with one in git, so the text must stay the same, too.
		var again strings.Builder
		must.Get(Write(&again, Source{Prefix: prefix, Keys: func(yield func(*kvpb.KeyValue, error) bool) {
			for _, key := range slices.Sorted(maps.Keys(want)) {
				pairs{key: want[key]}.all(yield)
			}
		}}, ignore))(t)
		if !strings.Contains(strings.ReplaceAll(file(name), "\r\n", "\n"), again.String()) {
			t.Errorf("%s: a new dump differs:\n%s", name, &again)
		}
	}
}

// Release 0.7.0 has written this dump of app/, for a user who may read only app/db/ and app/name. Never edit it.
func TestPartialDumpOfRelease070(t *testing.T) {
	text := string(must.Get(os.ReadFile("testdata/0.7.0/partial.dump"))(t))
	expect(t, text, Options{}, pairs{
		"app/db/host": "of app/db/host",
		"app/db/port": "of app/db/port",
		"app/name":    "of app/name",
	})
	f := must.Get(Read(strings.NewReader(text), Options{Prefix: "app/", DeleteExtra: true}, func(int64) {}))(t)
	defer f.Close()
	for key, want := range map[string]bool{"app/db/extra": false, "app/name2": true, "app/secret": true} {
		if got := f.keepExtra()([]byte(key)); got != want {
			t.Errorf("--delete-extra keeps %s: %t", key, got)
		}
	}
}
