package embed

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// flagInText matches a flag in an error.
var flagInText = regexp.MustCompile(`--[a-z][a-z0-9-]*[a-z0-9]`)

// withFields adds the fields of the flags that err names.
func (c *Config) withFields(err error) error {
	if err == nil {
		return nil
	}
	names := map[any]string{}
	nameFields(reflect.ValueOf(c).Elem(), "Config", names)
	byFlag := map[string]string{}
	for _, s := range settings(c) {
		byFlag["--"+s.flag] = names[s.value.field]
	}
	var fields []string
	for _, flag := range flagInText.FindAllString(err.Error(), -1) {
		if name := byFlag[flag]; name != "" && !slices.Contains(fields, name) {
			fields = append(fields, name)
		}
	}
	if len(fields) == 0 {
		return err
	}
	return fmt.Errorf("embed: %w (in Go: %s)", err, strings.Join(fields, ", "))
}

// nameFields adds the names of all fields of a struct, by their pointers.
func nameFields(v reflect.Value, prefix string, names map[any]string) {
	for i := range v.NumField() {
		name := prefix + "." + v.Type().Field(i).Name
		if f := v.Field(i); f.Kind() == reflect.Struct {
			nameFields(f, name, names)
		} else if f.CanInterface() {
			names[f.Addr().Interface()] = name
		}
	}
}
