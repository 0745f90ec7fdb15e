package founding

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/coordd/coordd/api/peerpb"
)

// TestFaultAtEachStep stops one of three members at each step of the protocol, for good or with the loss
// of its disk. The others must decide without it. In the end all belong to one cluster.
func TestFaultAtEachStep(t *testing.T) {
	for name, fault := range map[string]func(s *site){
		"off for some time": func(s *site) { s.off = true },
		"lost disk":         func(s *site) { s.swap(0) },
		"old disk returns":  func(s *site) { s.swap(0); s.w.run(500); s.swap(0); s.w.lost = 1 },
		"killed":            func(s *site) { s.boot() },
		"disk fails":        func(s *site) { s.fail = 1 },
		"killed by a write": func(s *site) { s.fail = 2 },
	} {
		t.Run(name, func(t *testing.T) {
			for i := range 3 {
				founded := false
				for steps := 0; !founded; steps++ {
					w := newWorld(t, 3, 3)
					for _, s := range w.sites {
						s.boot()
					}
					w.run(steps)
					founded = w.sites[0].founder == nil && w.sites[1].founder == nil && w.sites[2].founder == nil
					fault(w.sites[i])
					w.run(2000)
					w.heal()
				}
			}
		})
	}
}

// A member that sees more members than the two others accepts no record. Without it, the others may not found a
// cluster, also if it does not answer any more at some step.
func TestAllMustAccept(t *testing.T) {
	for steps := range 300 {
		w := newWorld(t, 4, 3)
		third := w.sites[steps%3]
		for _, s := range w.sites[:3] {
			s.boot()
			s.sees = w.urls()[:3]
		}
		w.sites[3].boot()
		third.sees = w.urls()
		w.run(steps)
		third.off = true
		w.run(300)
		if len(w.started) > 0 {
			t.Fatalf("a cluster was founded without %s, which was off after %d steps: %v", third.url, steps, rendered(w.started))
		}
	}
}

// run lets the sites take the given number of steps, in turn.
func (w *world) run(steps int) {
	for i := range steps {
		w.sites[i%len(w.sites)].proceed(0)
	}
}

// A member that waits names the reason.
func TestReasons(t *testing.T) {
	for want, change := range map[string]func(w *world){
		"2 of 3 members are here":                             func(w *world) { w.sites[2].off = true },
		"m2 does not answer":                                  func(w *world) { w.sites[2].off = true },
		"m1 does not answer: lost; http://m2 does not answer": func(w *world) { w.sites[1].off, w.sites[2].off = true, true },
		"but --expect is 2":                                   func(w *world) { w.sites[0].founder.Expect = 2 },
		"set --expect to the same number":                     func(w *world) { w.sites[2].founder.Expect = 2 },
		"set --initial-advertise-peer-urls":                   func(w *world) { w.sites[2].founder.PeerURLs = []string{"http://m0"} },
		"which has no leader":                                 func(w *world) { w.sites[1].disk.cluster, w.sites[1].founder = 7, nil },
		"stop the members of one cluster": func(w *world) {
			w.sites[1].disk.cluster, w.sites[2].disk.cluster = 7, 8
			w.sites[1].founder, w.sites[2].founder = nil, nil
		},
		"may not bootstrap one":               func(w *world) { w.sites[0].founder.Expect = 0 },
		"waits for the outcome of an earlier": func(w *world) { w.sites[2].founder.state.OnlyJoin = true },
	} {
		t.Run(want, func(t *testing.T) {
			w := newWorld(t, 3, 3)
			for _, s := range w.sites {
				s.boot()
				s.disk.state = s.founder.state.encode()
			}
			change(w)
			w.run(200)
			if f := w.sites[0].founder; f == nil || !strings.Contains(f.problem, want) {
				t.Errorf("got %+v", f)
			}
		})
	}
}

// The messages and the file keep all fields.
func TestEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, 3, 3)
		for _, s := range w.sites {
			s.boot()
		}
		w.run(rapid.IntRange(0, 100).Draw(t, "steps"))
		for _, x := range w.old {
			if q, err := questionFrom(x.call.Question.toWire()); err != nil || rendered(q) != rendered(x.call.Question) {
				t.Fatalf("%v, %v instead of %v", err, rendered(q), rendered(x.call.Question))
			}
			if a, err := w.ask(x.call); err == nil {
				if b, err := answerFrom(a.toWire()); err != nil || rendered(a) != rendered(b) {
					t.Fatalf("%v, %v instead of %v", err, rendered(b), rendered(a))
				}
			}
		}
	})
}

func FuzzQuestion(f *testing.F) {
	f.Add([]byte{})
	w := newWorld(f, 3, 3)
	for _, s := range w.sites {
		s.boot()
	}
	w.run(100)
	for _, x := range w.old {
		data, err := x.call.Question.toWire().MarshalVT()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r := new(peerpb.FoundRequest)
		if r.UnmarshalVT(data) != nil {
			return
		}
		q, err := questionFrom(r)
		if err != nil {
			return
		}
		w := newWorld(t, 1, 1)
		s := w.sites[0]
		s.boot()
		if q.Record != nil && len(q.Record.Members) > 0 {
			s.founder.state.ID = q.Record.Members[0].ID
		}
		if _, err := s.founder.answer(q); err != nil {
			t.Fatal(err)
		}
		w.run(10)
	})
}

func FuzzState(f *testing.F) {
	s := state{ID: 5, Record: &record{Cluster: 1, Members: []candidate{{ID: 5, PeerURLs: []string{"http://a"}}}}}
	f.Add(s.encode())
	f.Add([]byte("00000000 {}\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if s, err := decode(data); err == nil && s.ID == 0 {
			t.Error("there is no id")
		}
	})
}
