package typed

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
)

// completeJSON returns stored with the fields of defaults that it lacks, and the paths of the fields that t lacks.
// defaults is nil, or an encoded value of type t. Complete refuses a repeated name, and null in place of the whole
// value, unless t is a type such as a map or a slice.
func completeJSON(t reflect.Type, stored, defaults []byte) (complete []byte, unknown []string, err error) {
	var data text
	if err := unmarshalJSON(stored, &data); err != nil {
		return nil, nil, err
	}
	if isNull(data) && !nullable(target(t)) {
		return nil, nil, errors.New("the value is null")
	}
	r := reader{slots: slots{}}
	data = r.value(t, data, defaults, "")
	return data, r.unknown, r.err
}

// reader collects the findings of completeJSON. It leaves values of a wrong type to json.
type reader struct {
	slots
	unknown []string
	err     error
}

// value returns data with its defaults.
func (r *reader) value(t reflect.Type, data, defaults text, path string) text {
	if defaults != nil && isNull(data) && !nullable(t) {
		return defaults
	}
	t = target(t)
	switch kind := t.Kind(); {
	case isOpaque(t):
	case data.Kind() == '{' && (kind == reflect.Struct || kind == reflect.Map):
		return r.object(t, data, defaults, path)
	case data.Kind() == '[' && (kind == reflect.Slice || kind == reflect.Array):
		elements := elementsOf(data)
		for i, e := range elements {
			elements[i] = r.value(t.Elem(), e, nil, fmt.Sprintf("%s[%d]", path, i))
		}
		return array(elements)
	}
	return data
}

func (r *reader) object(t reflect.Type, data, defaults text, path string) text {
	o, initial := r.split(t, data), r.fieldsIn(t, defaults)
	r.err = cmp.Or(r.err, o.checkUnique(path))
	for i, m := range o.members {
		if m.role == unknown {
			r.unknown = append(r.unknown, below(path, m.name))
		} else {
			o.members[i].value = r.value(m.typ, m.value, initial.get(m), below(path, m.name))
		}
	}
	for _, m := range initial.members {
		if o.get(m) == nil {
			o.add(m)
		}
	}
	return o.text()
}

// fieldsIn returns the fields in defaults. The entries of a map are no defaults.
func (s slots) fieldsIn(t reflect.Type, defaults text) (fields object) {
	for _, m := range s.split(t, defaults).members {
		if m.role == field {
			fields.add(m)
		}
	}
	return fields
}
