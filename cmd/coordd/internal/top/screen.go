package top

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/coordd/coordd/internal/keytext"
	"github.com/coordd/coordd/pkg/backoff"
)

const (
	// MaxDepth is the highest number of parts of a prefix that the keys of the screen choose.
	MaxDepth = 16
	// retryPause is the time after a measurement that has failed.
	retryPause = time.Second
)

// Measure returns a frame with prefixes of depth parts.
type Measure func(ctx context.Context, depth int) (Frame, error)

// screen is the state of the terminal.
type screen struct {
	depth         *atomic.Int32 // of the next measurement
	frame         Frame
	err           error // of the last measurement
	paused        bool
	width, height int
}

// measured is the result of a measurement.
type measured struct {
	frame Frame
	err   error
}

// Run shows first and then new frames, until the user ends it or ctx ends.
func Run(ctx context.Context, in io.Reader, out io.Writer, first Frame, depth int, measure Measure) error {
	s := screen{depth: new(atomic.Int32), frame: first}
	s.depth.Store(int32(depth))
	p := tea.NewProgram(s, tea.WithContext(ctx), tea.WithInput(in), tea.WithOutput(out), tea.WithoutSignalHandler())
	measuring, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for measuring.Err() == nil {
			f, err := measure(measuring, int(s.depth.Load()))
			p.Send(measured{f, err})
			if err != nil {
				_ = backoff.Sleep(measuring, retryPause) // the loop sees the end
			}
		}
	})
	_, err := p.Run()
	stop()
	running.Wait()
	if errors.Is(err, tea.ErrProgramKilled) && ctx.Err() != nil {
		return nil
	}
	return err
}

// Init implements tea.Model.
func (screen) Init() tea.Cmd { return nil }

// Update implements tea.Model.
func (s screen) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		s.width, s.height = msg.Width, msg.Height
	case measured:
		if s.err = msg.err; s.err == nil && !s.paused {
			s.frame = msg.frame
		}
	case tea.KeyPressMsg:
		switch msg.String() {
		case "q", "esc", "ctrl+c":
			return s, tea.Quit
		case "p", "space":
			s.paused = !s.paused
		case "+", "=":
			s.depth.Store(min(s.depth.Load()+1, MaxDepth))
		case "-":
			s.depth.Store(max(s.depth.Load()-1, 1))
		}
	}
	return s, nil
}

// View implements tea.Model.
func (s screen) View() tea.View {
	head := fmt.Sprintf("q: quit   p: pause   +/-: parts of a prefix (%d)", s.depth.Load())
	switch {
	case s.paused:
		head = "PAUSED   " + head
	case s.err != nil:
		head = "OLD FIGURES: " + keytext.Printable(s.err.Error())
	}
	v := tea.NewView(head + "\n" + Render(s.frame, cmp.Or(s.width, sideBySide), cmp.Or(s.height, 24)-1))
	v.AltScreen = true
	return v
}
