package typed_test

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/internal/test/must"
)

type backend struct {
	Host string
	Port int `json:",omitempty"`
}

type common struct {
	Zone string `json:"zone,omitempty"`
	Step string // hidden by settings.Step
}

type settings struct {
	common
	Step   int                `json:",omitempty"`
	ID     uint64             `json:",omitempty,string"`
	Main   backend            `json:",omitzero"`
	Spare  *backend           `json:",omitempty"`
	List   []backend          `json:",omitempty"`
	ByName map[string]backend `json:",omitempty"`
	Since  time.Time          `json:",omitzero"`
	Extra  any                `json:",omitempty"`
	Local  int                `json:"-"`
}

func defaults() settings {
	return settings{
		common: common{Zone: "z"}, Step: 1, ID: 1<<64 - 1, Main: backend{"main", 1}, Spare: &backend{"spare", 2},
		List: []backend{{"first", 3}}, ByName: map[string]backend{"a": {"a", 4}}, Since: time.Unix(5, 0).UTC(),
	}
}

var errStep = errors.New("the step must be positive")

func (s settings) check() error {
	if s.Step < 1 {
		return errStep
	}
	return nil
}

func wantText(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %s", err, text)
	}
}

func TestDefaults(t *testing.T) {
	ctx, c := start(t)
	v := typed.NewValue(c, "k", defaults()).WithDefaults().WithUnknownKept(func(err error) { t.Error(err) })
	for stored, change := range map[string]func(*settings){
		" {}\r\n":                                 func(*settings) {},
		`{"Step":null,"Main":null}`:               func(*settings) {},
		`{"sTEP":0,"ZONE":"y"}`:                   func(s *settings) { s.Step, s.Zone = 0, "y" },
		`{"Main":{"Port":9},"Spare":{"Port":0}}`:  func(s *settings) { s.Main.Port, s.Spare.Port = 9, 0 },
		`{"Spare":null,"List":null,"Since":null}`: func(s *settings) { s.Spare, s.List, s.Since = nil, nil, time.Time{} },
		`{"List":[{"Host":"x"}]}`:                 func(s *settings) { s.List = []backend{{Host: "x"}} },
		`{"ByName":{"b":{}}}`:                     func(s *settings) { s.ByName = map[string]backend{"b": {}} },
	} {
		_, err := c.Put(ctx, "k", stored)
		must.OK(t, err)
		want := defaults()
		change(&want)
		for range 2 {
			got, err := v.Get(ctx)
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v, %v, want %+v", stored, got, err, want)
			}
			clear(got.ByName) // must not change the defaults
			clear(got.List)
		}
		_, err = v.Update(ctx, func(s *settings) error { *s = settings{}; return nil })
		must.OK(t, err)
		if got, err := v.Get(ctx); err != nil || !reflect.DeepEqual(got, settings{}) {
			t.Errorf("%s: zeros were written, and %+v, %v was read", stored, got, err)
		}
	}
}

func TestUpdateKeepsUnknownFields(t *testing.T) {
	ctx, c := start(t)
	v := typed.NewValue(c, "k", settings{}).WithDefaults().WithUnknownKept(nil)
	const list = `{"List":[{"Host":"a","N":1},{"Host":"b","N":2}]}`
	const twins = `{"List":[{"Host":"a","N":1},{"Host":"a"}]}`
	for _, x := range []struct {
		stored, want string
		change       func(*settings)
	}{
		{`{"step":1,"N":12345678901234567890123}`, `{"Step":2,"N":12345678901234567890123}`, func(s *settings) { s.Step++ }},
		{`{"Step":1,"Local":1e999}`, `{"Step":0,"Local":1e999}`, func(s *settings) { s.Step = 0 }},
		{`{"Main":{"Host":"a","N":[1]}}`, `{"Main":{"Host":"","N":[1]}}`, func(s *settings) { s.Main.Host = "" }},
		{`{"Spare":{"N":1}}`, `{"Spare":null}`, func(s *settings) { s.Spare = nil }},
		{`{"ByName":{"a":{"N":1},"A":{"N":2}}}`, `{"ByName":{"A":{"Host":"x","N":2}}}`,
			func(s *settings) { s.ByName = map[string]backend{"A": {Host: "x"}} }},
		{`{"Extra":{"a":9007199254740993}}`, `{"Extra":{"a":9007199254740993,"b":1}}`,
			func(s *settings) { s.Extra.(map[string]any)["b"] = 1 }},
		{list, `{"List":[{"Host":"b","N":2}]}`, func(s *settings) { s.List = s.List[1:] }},
		{list, `{"List":[{"Host":"c"},{"Host":"b","N":2},{"Host":"a","N":1}]}`,
			func(s *settings) { s.List = []backend{{Host: "c"}, s.List[1], s.List[0]} }},
		{twins, twins, func(s *settings) { s.List = s.List[1:] }},
		{twins, `{"List":null}`, func(s *settings) { s.List = nil }},
		{`{"List":[{"N":1},{"N":1}]}`, `{"List":[{"N":1}]}`, func(s *settings) { s.List = s.List[1:] }},
		{list, list, func(s *settings) { s.List[0].Host = "c" }},
	} {
		_, err := c.Put(ctx, "k", x.stored)
		must.OK(t, err)
		if _, err = v.Update(ctx, func(s *settings) error { x.change(s); return nil }); x.want == x.stored {
			wantText(t, err, `"List[].N"`)
		} else {
			must.OK(t, err)
		}
		r, err := c.Get(ctx, "k")
		must.OK(t, err)
		if got := string(r.Kvs[0].Value); got != x.want {
			t.Errorf("%s became %s, want %s", x.stored, got, x.want)
		}
	}
}

func TestUnknownFieldsAreReportedOnce(t *testing.T) {
	ctx, c := start(t)
	var reports []error
	plain := typed.NewValue(c, "k", defaults())
	v := plain.WithDefaults().WithUnknownKept(func(err error) { reports = append(reports, err) })
	_, err := c.Put(ctx, "k", `{"Stpe":2,"List":[{},{"Prot":1}],"ByName":{"a":{"X":1}}}`)
	must.OK(t, err)
	for range 2 {
		if s, err := v.Get(ctx); err != nil || s.Step != 1 || len(reports) != 1 {
			t.Fatalf("got %+v, %v, and the reports %v", s, err, reports)
		}
	}
	wantText(t, reports[0], `["Stpe" "List[1].Prot" "ByName.a.X"]`)
	if s, err := plain.Get(ctx); err != nil || s.Step != 0 {
		t.Errorf("without options: got %+v, %v", s, err)
	}
	must.OK(t, v.Put(ctx, defaults()))
	_, err = v.WithUnknownRefused().Get(ctx)
	must.OK(t, err)
}

func TestWatchContinuesAfterRefusedValues(t *testing.T) {
	ctx, c := start(t)
	v := typed.NewValue(c, "k", settings{}).WithValidation(settings.check).WithUnknownRefused()
	next := pull(t, v.Watch(ctx))
	_, err := next()
	wantText(t, err, "the key is missing")
	for stored, want := range map[string]string{
		`{"Stpe":2}`: `"Stpe"`, " null\n": "is null", `{"Step":1,"step":2}`: "twice", `{"Step":-1}`: "positive",
		``: "end of JSON", `{"Step":1}}`: "invalid character", `[]`: "array", `{"Step":1e30}`: "1e30",
		`{"List":[` + strings.Repeat(`{"X":1},`, 12) + `{}]}`: "and 2 more",
	} {
		_, err := c.Put(ctx, "k", stored)
		must.OK(t, err)
		_, err = next()
		wantText(t, err, want)
		if _, ok := errors.AsType[*typed.DecodeError](err); !ok {
			t.Errorf("%s: %v is no DecodeError", stored, err)
		}
	}
	wantIs(t, v.Put(ctx, settings{}), errStep)
	must.OK(t, v.Put(ctx, settings{Step: 1}))
	_, err = v.Update(ctx, func(s *settings) error { s.Step--; return nil })
	wantIs(t, err, errStep)
	must.OK(t, v.Put(ctx, settings{Step: 2}))
	for _, want := range []int{1, 2} {
		if s, err := next(); err != nil || s.Step != want {
			t.Errorf("got %+v, %v, want the step %d", s, err, want)
		}
	}
}

func TestOptionsNeedKnownFields(t *testing.T) {
	ctx, c := start(t)
	v := typed.NewValue(c, "k", time.Time{})
	must.OK(t, v.WithValidation(func(time.Time) error { return nil }).Put(ctx, time.Now()))
	for _, err := range v.WithDefaults().Watch(ctx) {
		wantText(t, err, "decodes itself")
	}
}

// sum decodes itself with the method of encoding/json/v2.
type sum struct{ Total int }

func (s *sum) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	var terms map[string]int
	err := jsonv2.UnmarshalDecode(d, &terms)
	for _, n := range terms {
		s.Total += n
	}
	return err
}

// label encodes itself, but cannot be decoded.
type label struct{ N int }

func (l label) AppendText(b []byte) ([]byte, error) { return append(b, "text"...), nil }

func TestMethodsHideFields(t *testing.T) {
	ctx, c := start(t)
	_, err := c.Put(ctx, "k", `{"S":{"a":1,"b":2}}`)
	must.OK(t, err)
	if got, err := typed.NewValue(c, "k", struct{ S sum }{}).WithUnknownRefused().Get(ctx); err != nil || got.S.Total != 3 {
		t.Errorf("got %+v, %v", got, err)
	}
	type labeled struct{ L label }
	if err := typed.NewValue(c, "l", labeled{}).WithDefaults().Put(ctx, labeled{label{7}}); err == nil {
		t.Error("a value that cannot be read again was stored")
	}
}

func TestEmbeddedMapTakesOtherNames(t *testing.T) {
	type open struct {
		Wait time.Duration
		N    int
		Rest map[string]backend `json:",embed"`
	}
	ctx, c := start(t)
	_, err := c.Put(ctx, "k", `{"Wait":"5s","a":{"Host":"a","New":1},"b":{"Host":"b"}}`)
	must.OK(t, err)
	v := typed.NewValue(c, "k", open{N: 3}).WithDefaults()
	_, err = v.WithUnknownRefused().Get(ctx)
	wantText(t, err, `unknown fields ["a.New"]`)
	_, err = v.WithUnknownKept(nil).Update(ctx, func(o *open) error {
		o.Rest["a"] = backend{Host: "changed"}
		delete(o.Rest, "b")
		return nil
	})
	must.OK(t, err)
	r, err := c.Get(ctx, "k")
	must.OK(t, err)
	if got := string(r.Kvs[0].Value); got != `{"Wait":"5s","N":3,"a":{"Host":"changed","New":1}}` {
		t.Errorf("stored %s", got)
	}
}

func TestUpdateKeepsAValueReadable(t *testing.T) {
	type labeled struct{ L label }
	ctx, c := start(t)
	_, err := c.Put(ctx, "k", `{"L":{"N":7}}`)
	must.OK(t, err)
	v := typed.NewValue(c, "k", labeled{})
	_, err = v.Update(ctx, func(*labeled) error { return nil })
	wantText(t, err, "could not read the new value")
	if got, err := v.Get(ctx); err != nil || got.L.N != 7 {
		t.Errorf("got %+v, %v", got, err)
	}
	must.OK(t, v.Put(ctx, labeled{})) // for programs that only write

	_, err = typed.NewMap[labeled](c, "m/").Update(ctx, "missing", func(*labeled) error { return nil })
	wantText(t, err, "could not read the new value")
}

func TestEmbeddedMapDoesNotReplaceAField(t *testing.T) {
	type open struct {
		N    int
		Rest map[string]int `json:",embed"`
	}
	ctx, c := start(t)
	v := typed.NewValue(c, "k", open{N: 1}).WithDefaults()
	_, err := v.Update(ctx, func(o *open) error {
		o.Rest = map[string]int{"n": 9}
		return nil
	})
	wantText(t, err, `the field "N" occurs twice`)
}

func TestFieldThatIsEmbeddedAlongTwoPaths(t *testing.T) {
	type (
		Meta struct {
			V int `json:",omitempty"`
		}
		Base  struct{ Meta }
		Left  struct{ Base }
		Right struct{ Base }
		both  struct {
			Left
			Right
		}
	)
	ctx, c := start(t)
	_, err := c.Put(ctx, "k", `{"V":1}`)
	must.OK(t, err)
	v := typed.NewValue(c, "k", both{}).WithUnknownKept(nil)
	for _, want := range []int{2, 0} {
		_, err = v.Update(ctx, func(b *both) error {
			b.Left.V = want
			return nil
		})
		must.OK(t, err)
		if got, err := v.Get(ctx); err != nil || got.Left.V != want {
			t.Errorf("got %+v, %v after an update to %d", got, err, want)
		}
	}
}

func TestEmbeddedStructOfAnUnexportedTypeWithAName(t *testing.T) {
	type outer struct {
		backend `json:"main"`
	}
	ctx, c := start(t)
	must.Get(c.Put(ctx, "k", `{"MAIN":{"Host":"a","N":1}}`))(t)
	v := typed.NewValue(c, "k", outer{backend{Port: 7}}).WithDefaults()
	if got := must.Get(v.Get(ctx))(t); got.backend != (backend{"a", 7}) {
		t.Errorf("got %+v", got)
	}
	_, err := v.WithUnknownRefused().Get(ctx)
	wantText(t, err, `["MAIN.N"]`)
}

func TestLeastEmbeddedFieldTakesAnotherCase(t *testing.T) {
	type Deep struct{ Ab int }
	type outer struct {
		Deep
		AB int
	}
	ctx, c := start(t)
	_, err := c.Put(ctx, "k", `{"ab":5}`)
	must.OK(t, err)
	v := typed.NewValue(c, "k", outer{})
	if plain, got := must.Get(v.Get(ctx))(t), must.Get(v.WithUnknownRefused().Get(ctx))(t); got != plain {
		t.Errorf("got %+v with an option, and %+v without", got, plain)
	}
}

// A field is unknown exactly if encoding/json does not use it.
func TestNamesMatchAsInPackageJSON(t *testing.T) {
	type Left struct{ Both, Tagged, Deep int }
	type Right struct {
		*Right
		Both  int
		Other int `json:"Tagged"`
	}
	type all struct {
		Left
		*Right
		//lint:ignore SA5008 odd tags are the subject
		Dash int `json:"-,"`
		//lint:ignore SA5008 likewise
		Odd  int `json:"o'dd"`
		Kind int
		//lint:ignore SA5008 likewise
		Digit int                `json:"1'st"`
		Euro  int                `json:"€"`
		Exact int                `json:",case:strict"`
		Inner struct{ Flat int } `json:",embed"`
	}
	ctx, c := start(t)
	const names = "Both Tagged Other deep Left Right - Dash Odd o'dd o \u212aind Digit 1 Euro € Exact exact Inner Flat"
	for name := range strings.FieldsSeq(names) {
		stored := `{"` + name + `":1}`
		_, err := c.Put(ctx, "k", stored)
		must.OK(t, err)
		d := json.NewDecoder(strings.NewReader(stored))
		d.DisallowUnknownFields()
		_, err = typed.NewValue(c, "k", all{}).WithUnknownRefused().Get(ctx)
		if want := d.Decode(new(all)); (err == nil) != (want == nil) {
			t.Errorf("%s: got %v, want %v", name, err, want)
		}
	}
}
