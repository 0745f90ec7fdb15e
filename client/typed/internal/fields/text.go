package fields

import (
	"bytes"
	"encoding/json"
)

// text is valid JSON without surrounding spaces, or nil for a value that is missing.
type text = json.RawMessage

func isNull(data text) bool { return string(data) == "null" }

// object is a JSON object that keeps the order of its names.
type object struct {
	names    []string
	values   map[string]text
	repeated []string // names that occurred again
}

// objectOf splits an object, and reports whether data is one. Otherwise the result is empty. The
// names of the known fields get the spelling of those fields.
func objectOf(data text, known []field) (*object, bool) {
	o := &object{values: map[string]text{}}
	d := json.NewDecoder(bytes.NewReader(data))
	if first, err := d.Token(); err != nil || first != json.Delim('{') {
		return o, false
	}
	for d.More() {
		var value text
		token, err := d.Token()
		if err != nil || d.Decode(&value) != nil {
			return o, false
		}
		name, _ := token.(string)
		if f, ok := find(known, name); ok {
			name = f.name
		}
		if o.values[name] != nil {
			o.repeated = append(o.repeated, name)
		}
		o.set(name, value)
	}
	return o, true
}

func (o *object) set(name string, value text) {
	if o.values[name] == nil {
		o.names = append(o.names, name)
	}
	o.values[name] = value
}

func (o *object) text() text {
	data := text{'{'}
	for i, name := range o.names {
		if i > 0 {
			data = append(data, ',')
		}
		quoted, _ := json.Marshal(name) // every string encodes
		data = append(append(append(data, quoted...), ':'), o.values[name]...)
	}
	return append(data, '}')
}

// elementsOf splits an array. It returns nil for other values.
func elementsOf(data text) (elements []text) {
	if json.Unmarshal(data, &elements) != nil {
		return nil
	}
	return elements
}
