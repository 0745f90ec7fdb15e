package history

import (
	"fmt"
	"strconv"
	"strings"
)

// GroupKeys is the number of keys in a group.
const GroupKeys = 3

// Cell is the state of a key. The zero value means that the key does not exist. Values are greater
// than 0.
type Cell struct {
	Value    int64
	Revision int64 // revision of the last change, or Unknown
}

// Unknown is the revision of a change whose revision no client has learned.
const Unknown = -1

// Kind is the kind of a step.
type Kind int

const (
	Put    Kind = iota // writes Value to Key
	Get                // reads Key
	GetAll             // reads all keys of the group
	Delete             // deletes Key
)

// Step is one operation of a request.
type Step struct {
	Kind  Kind
	Key   int   // index in the group
	Value int64 // value of a put
}

// Condition requires that a key has a value, or does not exist if the value is 0.
type Condition struct {
	Key int
	Cell
	// ByRevision makes the server compare the revision of the last change instead of the value.
	// Values are unique, so the result is the same.
	ByRevision bool
}

// Request is one transaction on the keys of a group. With one step and no condition it may be a
// plain call.
type Request struct {
	Group      int
	If         *Condition // nil if there is none
	Then, Else []Step
	Txn        bool // send it as a transaction
}

// Writes reports whether the request may change something.
func (r Request) Writes() bool {
	for _, s := range append(append([]Step(nil), r.Then...), r.Else...) {
		if s.Kind == Put || s.Kind == Delete {
			return true
		}
	}
	return false
}

// Result is the result of a step.
type Result struct {
	Cells   [GroupKeys]Cell // for Get and GetAll; a Get sets only the cell of its key
	Deleted int64           // for Delete
}

// Output is the answer that a client received.
type Output struct {
	// Known is set if there was an answer. Otherwise only Revision may be set.
	Known bool
	// Revision is the revision of the answer's header. Without an answer, it is the revision at
	// which the request was applied according to Resolve, or 0.
	Revision  int64
	Succeeded bool // the condition held
	Results   []Result

	// appliedBy is a time at which a request without an answer had been applied, or 0; see Ledger.Bound.
	appliedBy int64
}

// branch returns the executed steps of a known output.
func (o Output) branch(r Request) []Step {
	if r.If == nil || o.Succeeded {
		return r.Then
	}
	return r.Else
}

// Name returns the name of a key in the store.
func Name(group, key int) string { return fmt.Sprintf("%s%d", Prefix(group), key) }

// Prefix returns the prefix of the keys of a group.
func Prefix(group int) string { return fmt.Sprintf("%s%05d/", Root, group) }

// Root is the prefix of all keys.
const Root = "history/"

// ParseName is the inverse of Name.
func ParseName(name string) (group, key int, err error) {
	if _, err := fmt.Sscanf(name, Root+"%05d/%d", &group, &key); err != nil || Name(group, key) != name || key >= GroupKeys {
		return 0, 0, fmt.Errorf("%q is not a key of a history", name)
	}
	return group, key, nil
}

// String returns the request as text.
func (r Request) String() string {
	var b strings.Builder
	if r.If != nil {
		what := ""
		if r.If.ByRevision {
			what = fmt.Sprintf(" (by revision %d)", r.If.Revision)
		}
		fmt.Fprintf(&b, "if k%d=%d%s then ", r.If.Key, r.If.Value, what)
	}
	steps(&b, r.Then)
	if len(r.Else) > 0 {
		b.WriteString(" else ")
		steps(&b, r.Else)
	}
	return b.String()
}

func steps(b *strings.Builder, all []Step) {
	for i, s := range all {
		if i > 0 {
			b.WriteString(", ")
		}
		switch s.Kind {
		case Put:
			fmt.Fprintf(b, "put k%d=%d", s.Key, s.Value)
		case Get:
			fmt.Fprintf(b, "get k%d", s.Key)
		case GetAll:
			b.WriteString("get all")
		case Delete:
			fmt.Fprintf(b, "delete k%d", s.Key)
		}
	}
}

// describe returns the output of a request as text.
func (o Output) describe(r Request) string {
	if !o.Known {
		if o.Revision > 0 {
			return fmt.Sprintf("no answer, applied @%d", o.Revision)
		}
		return "no answer"
	}
	var b strings.Builder
	if r.If != nil {
		b.WriteString(strconv.FormatBool(o.Succeeded) + " ")
	}
	for i, s := range o.branch(r) {
		switch s.Kind {
		case Get:
			fmt.Fprintf(&b, "k%d=%v ", s.Key, o.Results[i].Cells[s.Key])
		case GetAll:
			fmt.Fprintf(&b, "%v ", o.Results[i].Cells)
		case Delete:
			fmt.Fprintf(&b, "%d deleted ", o.Results[i].Deleted)
		}
	}
	return fmt.Sprintf("%s@%d", &b, o.Revision)
}
