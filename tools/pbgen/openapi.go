package main

import (
	_ "embed" // for openAPIBase
	"encoding/json"
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// openAPIFile is the path of the description of the HTTP API, relative to the root of the module.
const openAPIFile = "api/openapi.json"

// openAPIBase is the part of the description that does not come from .proto files.
//
//go:embed openapi.json
var openAPIBase []byte

// object is a JSON object. The encoder sorts its fields.
type object = map[string]any

// openAPI returns the description of the HTTP API, in the OpenAPI format. Descriptions are the comments
// in the .proto files.
func openAPI(files linker.Files) (string, error) {
	var doc struct {
		OpenAPI    string            `json:"openapi"`
		Info       any               `json:"info"`
		Servers    any               `json:"servers"`
		Security   any               `json:"security"`
		Paths      object            `json:"paths"`
		Components map[string]object `json:"components"`
	}
	if err := json.Unmarshal(openAPIBase, &doc); err != nil {
		return "", fmt.Errorf("tools/pbgen/openapi.json: %w", err)
	}
	schemas := schemas(doc.Components["schemas"])
	methods := methodsOnWire(files)
	described := map[string]bool{}
	for _, p := range httpPaths {
		m := methods[p.method]
		service, name, _ := strings.Cut(p.method[strings.IndexByte(p.method, '.')+1:], "/")
		request, response := schemas.ref(m.Input()), schemas.ref(m.Output())
		what := comment(m)
		if m.IsStreamingClient() {
			what += " The body can have several requests, one after the other."
		}
		if m.IsStreamingServer() {
			what += " The response has several objects, one on each line."
			response = object{"type": "object", "properties": object{"result": response, "error": object{"$ref": "#/components/schemas/StreamError"}}}
		}
		id := service + name
		if described[id] {
			id += "Alias"
			what += " This is another path of the same method."
		}
		described[id] = true
		post := object{
			"tags": []string{service}, "operationId": id, "description": what,
			"requestBody": object{"content": jsonContent(request)},
			"responses": object{
				"200":     object{"description": "The response.", "content": jsonContent(response)},
				"default": object{"$ref": "#/components/responses/Error"},
			},
		}
		if service == "KV" && (name == "Put" || name == "DeleteRange" || name == "Txn") {
			post["parameters"] = []object{{"$ref": "#/components/parameters/IdempotencyKey"}}
		}
		doc.Paths[p.path] = object{"post": post}
	}
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", " ")
	err := e.Encode(doc)
	return b.String(), err
}

func jsonContent(schema any) object {
	return object{"application/json": object{"schema": schema}}
}

// comment returns the comment of a declaration on one line.
func comment(d protoreflect.Descriptor) string {
	text := d.ParentFile().SourceLocations().ByDescriptor(d).LeadingComments
	return strings.Join(strings.Fields(text), " ")
}

// schemas are the schemas of messages, by name.
type schemas object

// ref returns a reference to the schema of a message, and adds it if necessary.
func (s schemas) ref(m protoreflect.MessageDescriptor) object {
	name := string(m.Name())
	if s[name] == nil {
		fields := object{}
		schema := object{"type": "object", "properties": fields}
		s[name] = schema // before the fields, because messages can be recursive
		if text := comment(m); text != "" {
			schema["description"] = text
		}
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			fields[string(f.Name())] = s.field(f)
		}
	}
	return object{"$ref": "#/components/schemas/" + name}
}

// field returns the schema of a field.
func (s schemas) field(f protoreflect.FieldDescriptor) object {
	var v object
	switch f.Kind() {
	case protoreflect.MessageKind:
		v = s.ref(f.Message())
	case protoreflect.EnumKind:
		var names []string
		for i := range f.Enum().Values().Len() {
			names = append(names, string(f.Enum().Values().Get(i).Name()))
		}
		v = object{"type": "string", "enum": names}
	case protoreflect.BoolKind:
		v = object{"type": "boolean"}
	case protoreflect.StringKind:
		v = object{"type": "string"}
	case protoreflect.BytesKind:
		v = object{"type": "string", "format": "byte"}
	case protoreflect.Int64Kind, protoreflect.Uint64Kind:
		v = object{"type": "string", "format": f.Kind().String()}
	default:
		v = object{"type": "integer", "format": f.Kind().String()}
	}
	if f.IsList() {
		v = object{"type": "array", "items": v}
	}
	if text := comment(f); text != "" && v["$ref"] == nil { // beside a reference, nothing else is read
		v["description"] = text
	}
	return v
}
