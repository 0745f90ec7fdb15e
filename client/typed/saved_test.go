package typed_test

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/internal/test/must"
)

type timeouts struct {
	Name   string                     `json:",omitempty"`
	Wait   time.Duration              `json:",omitempty"`
	Quoted time.Duration              `json:",omitempty,string"`
	Limit  *time.Duration             `json:",omitempty"`
	ByName map[string][]time.Duration `json:",omitempty"`
	Steps  []timeouts                 `json:",omitempty"`
	Raw    []json.RawMessage          `json:",omitempty"`
}

func TestValuesAsPeopleSaveThem(t *testing.T) {
	ctx, c := start(t)
	plain := typed.NewValue(c, "k", timeouts{})
	read := func(v *typed.Value[timeouts], stored string) (timeouts, error) {
		_, err := c.Put(ctx, "k", stored)
		must.OK(t, err)
		return v.Get(ctx)
	}
	strict := plain.WithStrictUTF8()
	for _, v := range []*typed.Value[timeouts]{plain, plain.WithDefaults(), strict} {
		for stored, want := range map[string]timeouts{
			"\ufeff{\"Name\": \"é\ufffd\"}\r\n":          {Name: "é\ufffd"},
			`{"Name":"5s","wait":"5s","Quoted":"7"}`:     {Name: "5s", Wait: 5 * time.Second, Quoted: 7},
			`{"Limit":"1h30m","Wait":5}`:                 {Limit: new(90 * time.Minute), Wait: 5},
			`{"ByName":{"a":["1µs",2,"0"],"b":[]}}`:      {ByName: map[string][]time.Duration{"a": {1000, 2, 0}, "b": {}}},
			`{"Steps":[{"Wait":"1ns"}],"Raw":[[ "<" ]]}`: {Steps: []timeouts{{Wait: 1}}, Raw: []json.RawMessage{[]byte(`[ "<" ]`)}},
		} {
			if got, err := read(v, stored); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%q: got %+v, %v", stored, got, err)
			}
		}
		for stored, want := range map[string]string{
			"\xff\xfe{\x00}\x00": "UTF-16", "\xfe\xff\x00{\x00}": "UTF-16", "{\x00}\x00": "UTF-16", "\ufeff": "end of JSON",
			"{\n\u00a0}": "line 2 has the character U+00A0", "{\n\xa0}": "line 2 has the byte 0xa0",
			`{"Steps":[{"Wait":"5"}]}`: `"5" in "Steps[0].Wait" is not a duration`,
			"{\n\"Name\":\"caf\u00e9":  "line 2: unexpected end",
			`{"Wait":"9999999h"}`:      "not a duration",
			`{"Wait":true}`:            "bool", `{"Wait":"5s","Name":1}`: "number", "{\n\"Wait\":1,\n}": "line 3: invalid",
		} {
			_, err := read(v, stored)
			wantText(t, err, want)
		}
		if got, err := read(v, "{\"Name\":\"caf\xe9\"}"); v == strict {
			wantText(t, err, "0xe9")
		} else if err != nil || got.Name != "caf\ufffd" {
			t.Errorf("without the option: got %+v, %v", got, err)
		}
	}
}

func TestUpdateKeepsWhatPeopleWrote(t *testing.T) {
	ctx, c := start(t)
	const rest = `"Wait":"5s","Steps":[{"Wait":"1m","N":1}],"N":2}`
	_, err := c.Put(ctx, "k", "\ufeff {"+rest+"\r\n")
	must.OK(t, err)
	_, err = typed.NewValue(c, "k", timeouts{}).WithUnknownKept(nil).Update(ctx, func(v *timeouts) error { v.Name = "a"; return nil })
	must.OK(t, err)
	r, err := c.Get(ctx, "k")
	must.OK(t, err)
	if got := string(r.Kvs[0].Value); got != `{"Name":"a",`+rest {
		t.Errorf("got %s", got)
	}
}
