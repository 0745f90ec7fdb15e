package typed

import (
	"encoding/json/jsontext"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strconv"
	"strings"
)

// lost describes the first part of data that a value of type t does not hold. It returns "" if there is none.
func (s slots) lost(t reflect.Type, data text, path string) string {
	t = target(t)
	switch kind := t.Kind(); {
	case isOpaque(t) || kind == reflect.Interface || kind == reflect.Float32 || kind == reflect.Float64:
		return lostBetween(data, recode(t, data), path)
	case kind == reflect.Struct || kind == reflect.Map:
		for _, m := range s.split(t, data).members {
			if m.role == unknown {
				return fmt.Sprintf("the unknown field %q", below(path, m.name))
			}
			if m.quoted && m.value.Kind() == '"' {
				m.value, _ = jsontext.AppendUnquote(nil, m.value) // the text is valid
			}
			if lost := s.lost(m.typ, m.value, below(path, m.name)); lost != "" {
				return lost
			}
		}
	case kind == reflect.Slice || kind == reflect.Array:
		elements := elementsOf(data)
		for _, e := range elements {
			if lost := s.lost(t.Elem(), e, path+"[]"); lost != "" {
				return lost
			}
		}
		return overflow(t, elements, path)
	}
	return ""
}

// overflow is lost for the elements that json drops because an array is too short.
func overflow(t reflect.Type, elements []text, path string) string {
	if t.Kind() != reflect.Array || len(elements) <= t.Len() {
		return ""
	}
	return fmt.Sprintf("the elements of %q after the first %d", path, t.Len())
}

// lostBetween describes the first name or large number of stored that recoded lacks, or returns "". It needs no type.
func lostBetween(stored, recoded text, path string) string {
	held := map[string]bool{}
	for _, f := range factsOf(recoded, path) {
		held[f.id] = true
	}
	for _, f := range factsOf(stored, path) {
		if !held[f.id] {
			return f.description
		}
	}
	return ""
}

// fact is a name or a large number in a value.
type fact struct{ id, description string }

// large is the magnitude from which a float64 lacks some integers.
const large = 1 << 53

func factsOf(data text, path string) (facts []fact) {
	d := newDecoder(data)
	for {
		token, err := d.ReadToken()
		if err != nil { // at the end
			return facts
		}
		in, length := d.StackIndex(d.StackDepth())
		switch {
		case token.Kind() == '"' && in == '{' && length%2 == 1:
			at := string(d.StackPointer())
			name := below(path, strings.ReplaceAll(at[1:], "/", "."))
			facts = append(facts, fact{strings.ToLower(at), fmt.Sprintf("the field %q, which its type does not write", name)})
		case token.Kind() == '0':
			if id, ok := exactIfLarge(token.String()); ok {
				facts = append(facts, fact{id, fmt.Sprintf("digits of the number %.40s", token.String())})
			}
		}
	}
}

// exactIfLarge returns a spelling that only equal numbers share, and reports whether the number is large.
func exactIfLarge(number string) (string, bool) {
	f, err := strconv.ParseFloat(number, 64)
	if math.Abs(f) < large {
		return "", false
	}
	if err == nil { // otherwise the exact number may fill the memory
		if exact, ok := new(big.Rat).SetString(number); ok {
			return exact.RatString(), true
		}
	}
	return number, true
}
