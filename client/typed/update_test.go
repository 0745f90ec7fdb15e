package typed_test

import (
	"encoding/json"
	"encoding/json/jsontext"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/coordd/coordd/client/typed"
	"github.com/coordd/coordd/internal/test/must"
	"github.com/coordd/coordd/internal/test/testenv"
)

// checked decodes itself, as types that validate their fields do.
type checked struct{ N int }

func (c *checked) UnmarshalJSON(data []byte) error {
	type fields checked
	return json.Unmarshal(data, (*fields)(c))
}

type Promoted struct {
	P  int     `json:",omitempty"`
	In backend `json:",omitzero"`
}

type mixed struct {
	Step    int             `json:",omitempty"`
	Exact   int             `json:",omitempty,case:strict"`
	Ratio   float64         `json:",omitempty"`
	Quoted  float64         `json:",omitempty,string"`
	Any     any             `json:",omitempty"`
	Main    backend         `json:",omitzero"`
	List    []backend       `json:",omitempty"`
	Pair    [2]int          `json:",omitzero"`
	ByID    map[int]backend `json:",omitempty"`
	Checked checked         `json:",omitzero"`
	Checks  []checked       `json:",omitempty"`
	Empty   struct{}        `json:",omitzero"`
	Void    struct{}        `json:",omitzero"`
	*Promoted
}

// checkUpdate checks what an update without options stores. If want is no object, it is a part of the error.
func checkUpdate[T any](t *testing.T, stored, want string, change func(*T)) {
	t.Helper()
	ctx, c := start(t)
	must.Get(c.Put(ctx, "k", stored))(t)
	_, err := typed.NewMap[T](c, "").Update(ctx, "k", func(v *T) error { change(v); return nil })
	if want[0] == '{' {
		must.OK(t, err)
	} else {
		wantText(t, err, want)
		want = stored
	}
	if got := string(must.Get(c.Get(ctx, "k"))(t).Kvs[0].Value); got != want {
		t.Errorf("%s became %s, want %s", stored, got, want)
	}
}

func TestUpdateChangesOnlyWhatItsFunctionChanges(t *testing.T) {
	testenv.SkipLong(t)
	const large = "9007199254740993"
	step := func(m *mixed) { m.Step++ }
	first := func(m *mixed) { m.Any.([]any)[0] = 1 }
	for name, x := range map[string]struct {
		stored, want string
		change       func(*mixed)
	}{
		"unknown field":       {"{\n \"step\": 1, \"New\": [ 1 ]\n}", `{"Step":2,"New":[1]}`, step},
		"name in other case":  {`{"exact":5}`, `{"Exact":1,"exact":5}`, func(m *mixed) { m.Exact = 1 }},
		"large float":         {`{"Ratio":` + large + `}`, `{"Step":1,"Ratio":` + large + `}`, step},
		"large quoted float":  {`{"Quoted":"` + large + `"}`, `{"Step":1,"Quoted":"` + large + `"}`, step},
		"stored zeros":        {`{"Ratio":0,"List":[],"Empty":{},"Void":{}}`, `{"Step":1,"Ratio":0,"List":[],"Empty":{},"Void":{}}`, step},
		"new zero":            {`{"Step":-1,"N":1}`, `{"N":1}`, step},
		"zero with unknown":   {`{"Main":{"Port":1,"N":1}}`, `{"Main":{"Host":"","N":1}}`, func(m *mixed) { m.Main.Port = 0 }},
		"embedded pointer":    {`{"P":1,"N":1}`, `{"N":1}`, func(m *mixed) { m.Promoted = nil }},
		"embedded, lossy":     {`{"In":{"Port":1,"N":1}}`, `"In.N"`, func(m *mixed) { m.Promoted = nil }},
		"invalid UTF-8":       {"{\"Any\":{\"\xe9\":\"\xe9\"}}", "{\"Any\":{\"a\":1,\"\xe9\":\"\xe9\"}}", func(m *mixed) { m.Any.(map[string]any)["a"] = 1 }},
		"beside large number": {`{"Any":[0,` + large + `]}`, `{"Any":[1,` + large + `]}`, first},
		"exact large number":  {`{"Any":[{"id":1e18}]}`, `{"Any":[1]}`, first},
		"element with digits": {`{"Any":[{"id":` + large + `}]}`, "digits of the number " + large, first},
		"element with field":  {`{"List":[{"N":1}]}`, `"List[].N"`, func(m *mixed) { m.List[0].Port++ }},
		"element with zero":   {`{"List":[{"port":0}]}`, `{"List":[{"Host":"","Port":1}]}`, func(m *mixed) { m.List[0].Port++ }},
		"long array":          {`{"Pair":[1,2,3]}`, "after the first 2", func(m *mixed) { m.Pair = [2]int{2, 1} }},
		"respelled key":       {`{"ByID":{"01":{"N":1}}}`, `"ByID.01.N"`, func(m *mixed) { m.ByID[2] = backend{} }},
		"repeated name":       {`{"N":1,"N":2}`, `"N" occurs twice`, step},
		"beside own decoding": {`{"Checked":{"N":1,"M":1}}`, `{"Step":1,"Checked":{"N":1,"M":1}}`, step},
		"own decoding":        {`{"Checked":{"n":1}}`, `{"Checked":{"N":2}}`, func(m *mixed) { m.Checked.N++ }},
		"own decoding, lossy": {`{"Checked":{"N":1,"M":1}}`, `"Checked.M"`, func(m *mixed) { m.Checked.N++ }},
		"own decoding, slice": {`{"Checks":[{"M":1}]}`, `"Checks[].M"`, func(m *mixed) { m.Checks[0].N++ }},
	} {
		t.Run(name, func(t *testing.T) { checkUpdate(t, x.stored, x.want, x.change) })
	}
	checkUpdate(t, `{"N":1,"M":1}`, `"M"`, func(c *checked) { c.N++ })

	checkUpdate(t, `[{"Quoted":"`+large+`"}]`, "digits of the number", func(list *[]mixed) { (*list)[0].Step++ })

	type open struct {
		N    int
		Rest jsontext.Value `json:",embed"`
	}
	checkUpdate(t, `{"a":1,"b":2}`, `{"N":0,"b":3}`, func(o *open) { o.Rest = jsontext.Value(`{"b":3}`) })
}

func TestUpdateKeepsTheDigitsOfTheInitialValue(t *testing.T) {
	ctx, c := start(t)
	v := typed.NewValue(c, "k", mixed{Any: 1<<53 + 1})
	must.Get(v.Update(ctx, func(m *mixed) error { m.Step++; return nil }))(t)
	if got := string(must.Get(c.Get(ctx, "k"))(t).Kvs[0].Value); got != `{"Step":1,"Any":9007199254740993}` {
		t.Errorf("got %s", got)
	}
}

// item and tree are the types of two versions of a program. Added has the fields of the newer one, and ID is the type
// of a large number.
type (
	item[Added, ID any] struct {
		Name  string
		Count int   `json:",omitempty"`
		ID    ID    `json:",omitempty"`
		Added Added `json:",embed"`
	}
	tree[Added, ID any] struct {
		Count  int                        `json:"count,omitempty"`
		Main   item[Added, ID]            `json:",omitzero"`
		Spare  *item[Added, ID]           `json:",omitempty"`
		List   []item[Added, ID]          `json:",omitempty"`
		ByName map[string]item[Added, ID] `json:",omitempty"`
		Added  Added                      `json:",embed"`
	}
	added struct {
		New int `json:",omitempty"`
	}
	older     = tree[struct{}, any]
	newer     = tree[added, uint64]
	newerItem = item[added, uint64]
)

// change makes random changes that depend only on the seed, of which at most one is in the slice. It returns the
// element that it has changed in place, as it was before.
func (v *tree[Added, ID]) change(seed uint64) (changed item[Added, ID]) {
	r := rand.New(rand.NewPCG(seed, 0))
	key := func() string { return []string{"a", "A", "b"}[r.IntN(3)] }
	for range r.IntN(4) {
		switch r.IntN(7) {
		case 0:
			v.Count = r.IntN(3)
		case 1:
			v.Main.Count = r.IntN(3)
		case 2:
			v.Main.Name = ""
		case 3:
			if v.Spare == nil {
				v.Spare = new(item[Added, ID])
			}
			v.Spare.Count = r.IntN(3)
		case 4, 5:
			if v.ByName == nil {
				v.ByName = map[string]item[Added, ID]{}
			}
			name := key()
			e := v.ByName[name]
			e.Count = r.IntN(3)
			v.ByName[name] = e
		}
	}
	// Deletions come last, because to delete and to add again is the same as to change.
	if r.IntN(8) == 0 {
		v.Spare = nil
	}
	if r.IntN(4) == 0 {
		delete(v.ByName, key())
	}
	switch kind, i := r.IntN(5), r.IntN(len(v.List)+1); {
	case kind == 0:
		v.List = slices.Insert(v.List, i, item[Added, ID]{Name: strconv.FormatUint(seed, 10)})
	case kind == 1:
		slices.Reverse(v.List)
	case i == len(v.List):
	case kind == 2:
		v.List = slices.Delete(v.List, i, i+1)
	case kind == 3:
		changed = v.List[i]
		v.List[i].Count++
	}
	return changed
}

func randomTree(r *rand.Rand) newer {
	element := func() newerItem {
		return newerItem{
			Name:  strconv.FormatUint(r.Uint64(), 10),
			Count: r.IntN(3),
			ID:    []uint64{0, 7, 1<<53 + 1, 1<<64 - 1}[r.IntN(4)],
			Added: added{r.IntN(2)},
		}
	}
	v := newer{Count: r.IntN(3), Main: element(), Spare: new(element()), Added: added{r.IntN(2)}}
	v.ByName = map[string]newerItem{"a": element(), "A": element()}
	for range r.IntN(4) {
		v.List = append(v.List, element())
	}
	return v
}

// An update by the older version has the same effect as the same function on a plain value of the newer one. It is
// refused exactly if it changes an element of a slice that the older version cannot hold.
func TestUpdateAgainstANewerType(t *testing.T) {
	testenv.SkipLong(t)
	ctx, c := start(t)
	r := rand.New(rand.NewPCG(testenv.SeedOr(t, 0), 0))
	for range 60 {
		old, current := typed.NewValue(c, "k", older{}), typed.NewValue(c, "k", newer{})
		if r.IntN(2) == 0 {
			old = typed.NewValue(c, "k", older{Count: 1, Main: item[struct{}, any]{Count: 2}, Spare: &item[struct{}, any]{Count: 1}}).WithDefaults()
			current = typed.NewValue(c, "k", newer{Count: 1, Main: newerItem{Count: 2}, Spare: &newerItem{Count: 1}}).WithDefaults()
		}
		first := randomTree(r)
		must.OK(t, current.Put(ctx, first))
		model := must.Get(json.Marshal(first))(t)
		for range 10 {
			var next newer
			must.OK(t, json.Unmarshal(model, &next))
			seed := r.Uint64()
			changed := next.change(seed)
			_, err := old.Update(ctx, func(v *older) error { v.change(seed); return nil })
			if changed.Added.New != 0 || changed.ID > 1<<53 {
				wantText(t, err, "a changed element would lose")
			} else {
				must.OK(t, err)
				model = must.Get(json.Marshal(next))(t)
			}
			if got := must.Get(json.Marshal(must.Get(current.Get(ctx))(t)))(t); string(got) != string(model) {
				t.Fatalf("got  %s\nwant %s", got, model)
			}
		}
	}
}
