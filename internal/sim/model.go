package sim

import (
	"fmt"
	"math"
	"strings"

	"github.com/anishathalye/porcupine"
)

// This file checks the registers a second time: with a sequential specification, and porcupine's
// search for an order that satisfies it. It shares no code with verify.go.

// registers is the state of the specification: the value of each register, empty if it does not
// exist, and the newest revision. It is small and comparable because the search creates and
// compares many states.
type registers struct {
	values [maxKeys]string
	rev    int64
}

// register returns the index of a key in registers.values.
func register(key string) int { return int(key[len(registerPrefix)] - '0') }

// outcome is what a client received, and what the ledger adds to it.
type outcome struct {
	known bool
	rev   int64 // 0 if unknown
	op    *op
}

// registersModel returns the specification. Its inputs are requests, its outputs are outcomes.
func registersModel() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return registers{rev: 1} },
		Step: func(s, in, out any) (bool, any) {
			next, ok := s.(registers).step(in.(request), out.(outcome))
			return ok, next
		},
		Equal:             func(a, b any) bool { return a.(registers) == b.(registers) },
		DescribeOperation: func(_, out any) string { return out.(outcome).op.String() },
		DescribeState: func(s any) string {
			r := s.(registers)
			var b strings.Builder
			for k, v := range r.values {
				if v != "" {
					fmt.Fprintf(&b, "%s%d=%s ", registerPrefix, k, v)
				}
			}
			return fmt.Sprintf("%s@%d", b.String(), r.rev)
		},
	}
}

func (s registers) step(r request, out outcome) (next registers, ok bool) {
	if out.rev != 0 && out.rev < s.rev {
		return s, false
	}
	holds := true
	for _, c := range r.conds {
		holds = holds && s.values[register(c.key)] == c.value
	}
	if out.known && holds != out.op.succeeded {
		return s, false
	}
	next = s
	wrote := false
	for i, a := range r.actions(holds) {
		held := s.values[register(a.key)]
		switch a.kind {
		case get:
			if out.known && out.op.results[i].cell.Value != held {
				return s, false
			}
		case put:
			next.values[register(a.key)], wrote = a.value, true
		default:
			if out.known && (out.op.results[i].deleted == 1) != (held != "") {
				return s, false
			}
			wrote = wrote || held != ""
			next.values[register(a.key)] = ""
		}
	}
	switch {
	case out.rev == 0 && wrote:
		next.rev++ // by one or more
	case out.rev == 0:
	case wrote && out.rev <= s.rev:
		return s, false
	default:
		next.rev = out.rev
	}
	return next, true
}

// linearize searches for a sequential order of the requests for registers. The ledger decides about
// an op without an answer. It took effect at the revision that contains its values, or never if
// there is none. An op that only deletes may take effect at any time after its call, or never.
func (v *opChecker) linearize(atMost int) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	var ops []porcupine.Operation
	for _, o := range v.c.history.ops {
		if o.req.serializable || o.req.at > 0 || !strings.HasPrefix(o.req.then[0].key, registerPrefix) {
			continue
		}
		out := outcome{known: o.known, rev: o.rev, op: o}
		back := int64(o.back)
		if !o.known {
			back = math.MaxInt64
			for out.rev = range v.puts[o] {
			}
			if out.rev == 0 && (o.refused || !deletesOnly(o.req)) {
				continue
			}
		}
		ops = append(ops, porcupine.Operation{ClientId: o.client, Input: o.req, Output: out, Call: int64(o.call), Return: back})
	}
	return search(registersModel(), ops, atMost)
}

// search runs porcupine on a model without partitions, and gives up after a number of steps. A limit of time would check
// less on a busy machine.
func search(model porcupine.Model, ops []porcupine.Operation, steps int) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	step := model.Step
	model.Step = func(state, in, out any) (bool, any) {
		if steps--; steps < 0 {
			return false, state
		}
		return step(state, in, out)
	}
	answer, info := porcupine.CheckOperationsVerbose(model, ops, 0)
	if answer == porcupine.Illegal && steps < 0 {
		answer = porcupine.Unknown
	}
	return answer, info
}

// deletesOnly reports whether a request has a branch that deletes and puts nothing.
func deletesOnly(r request) bool {
	for _, actions := range [][]action{r.then, r.orElse} {
		puts, removes := 0, 0
		for _, a := range actions {
			if a.kind == put {
				puts++
			} else if a.kind == remove {
				removes++
			}
		}
		if puts == 0 && removes > 0 {
			return true
		}
	}
	return false
}
