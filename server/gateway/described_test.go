package gateway

import (
	"encoding/json"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/must"
)

// The description of /v1/kv is not generated from the code. It must have the same parameters and fields.
func TestOpenAPIDescribesKeys(t *testing.T) {
	type parameter struct {
		Ref      string `json:"$ref"`
		Name, In string
	}
	var doc struct {
		Paths      map[string]map[string]struct{ Parameters []parameter }
		Components struct {
			Parameters map[string]parameter
			Schemas    map[string]struct{ Properties map[string]any }
		}
	}
	data, err := os.ReadFile("../../api/openapi.json")
	must.OK(t, err)
	must.OK(t, json.Unmarshal(data, &doc))
	compare := func(what string, described, served []string) {
		if !slices.Equal(slices.Sorted(slices.Values(described)), slices.Sorted(slices.Values(served))) {
			t.Errorf("%s: the description has %v, and the code %v", what, described, served)
		}
	}
	for _, method := range []string{"get", "put", "delete"} {
		var names []string
		for _, p := range doc.Paths["/v1/kv/{key}"][method].Parameters {
			if p.Ref != "" {
				p = doc.Components.Parameters[path.Base(p.Ref)]
			}
			if p.In == "query" {
				names = append(names, p.Name)
			}
		}
		compare(method, names, parameters[strings.ToUpper(method)])
	}
	var fields []string
	for _, f := range reflect.VisibleFields(reflect.TypeFor[keyValue]()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		fields = append(fields, name)
	}
	compare("Key", slices.Collect(maps.Keys(doc.Components.Schemas["Key"].Properties)), fields)
}
