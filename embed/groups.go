package embed

import (
	"fmt"
	"reflect"
)

// eachGrouped calls visit for each field of the deprecated option groups. Its arguments are the name of
// the group and that of the field, which is also the name of the field of Config that replaces it.
func eachGrouped(visit func(group, name string)) {
	for g := range reflect.TypeFor[optionGroups]().Fields() {
		for f := range g.Type.Fields() {
			visit(g.Name, f.Name)
		}
	}
}

// field returns a field of the struct to which p points, by the names on its path.
func field(p any, path ...string) reflect.Value {
	v := reflect.ValueOf(p).Elem()
	for _, name := range path {
		v = v.FieldByName(name)
	}
	return v
}

// fillGroups copies the settings to the option groups, and returns c. Call it before a program gets c.
func (c *Config) fillGroups() *Config {
	eachGrouped(func(group, name string) {
		field(c, group, name).Set(field(c, name))
		field(&c.filled, group, name).Set(field(c, name))
	})
	return c
}

// mergeGroups returns a copy of c with the changes that a program has made in the option groups. If the
// program has given a setting two different values, the group has no effect, and the error names both.
func (c *Config) mergeGroups() (_ *Config, err error) {
	r := *c
	same := func(a, b reflect.Value) bool { return reflect.DeepEqual(a.Interface(), b.Interface()) }
	eachGrouped(func(group, name string) {
		grouped, flat, initial := field(c, group, name), field(&r, name), field(&c.filled, group, name)
		switch {
		case same(grouped, initial), same(grouped, flat):
		case same(flat, initial):
			flat.Set(grouped)
		default:
			err = fmt.Errorf("embed: Config.%[1]s and the deprecated Config.%[2]s.%[1]s have different values: set only Config.%[1]s",
				name, group)
		}
	})
	return r.fillGroups(), err
}
