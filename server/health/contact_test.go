package health

import "testing"

func TestContact(t *testing.T) {
	p := new(ContactProbe)
	for _, step := range []struct {
		name             string
		silence, unheard int
		isolated         bool
		served           int64
		want             Contact
	}{
		{name: "hears only the leader", isolated: true, want: InTouch},
		{name: "hears nobody", silence: 1, isolated: true, want: Adrift},
		{name: "the election after that", silence: 2, want: Adrift},
		{name: "elected", want: InTouch},
		{name: "an ordinary election", silence: 2, want: InTouch},
		{name: "the others have just found a leader", silence: 3, served: 1, want: CutOff},
		{name: "the others keep serving", silence: 3, served: 2, want: LeftOut},
		{name: "the leader may have heard nobody", silence: 3, unheard: 2, want: CutOff},
		{name: "the leader hears the others", silence: 3, unheard: 3, want: LeftOut},
	} {
		p.Silence = func() (int, int) { return step.silence, step.unheard }
		p.Isolated = func() bool { return step.isolated }
		if p.served.Store(step.served); p.Contact() != step.want {
			t.Errorf("%s: got %v, want %v", step.name, p.Contact(), step.want)
		}
	}
}
