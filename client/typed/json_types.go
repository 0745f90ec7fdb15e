package typed

import (
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"
)

// target returns t without pointers.
func target(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// isOpaque reports whether a type encodes or decodes itself, so that its fields are not known.
func isOpaque(t reflect.Type) bool {
	switch reflect.Zero(reflect.PointerTo(target(t))).Interface().(type) {
	case json.Marshaler, json.Unmarshaler, jsonv2.MarshalerTo, jsonv2.UnmarshalerFrom,
		encoding.TextMarshaler, encoding.TextAppender, encoding.TextUnmarshaler:
		return true
	}
	return false
}

// nullable reports whether null can be the encoding of a value of type t.
func nullable(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice:
		return true
	}
	return isOpaque(t)
}

// elementType returns the type of the elements of a map, a slice or an array, which may be within an interface.
func elementType(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Interface {
		return t
	}
	return t.Elem()
}

// recode returns the encoding of the value that data decodes to, or nil after an error.
func recode(t reflect.Type, data text) text {
	v := reflect.New(t).Interface()
	if data == nil || decode(data, v) != nil {
		return nil
	}
	data, _ = json.Marshal(v) // nil after an error
	return data
}
