package top

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"
)

func TestRenderFits(t *testing.T) {
	f := Frame{Members: []Member{{Name: "m1", Error: strings.Repeat("error ", 50)}}, Methods: []Method{{Name: "Put", PerSecond: 1200, MedianUs: 1500}}}
	for i := range 100 {
		f.Prefixes = append(f.Prefixes, Rate{Name: strings.Repeat("鍵", i), PerSecond: 1})
		f.Locks = append(f.Locks, Rate{Name: fmt.Sprint("lock", i), Waiting: 3})
	}
	for _, size := range [][2]int{{1, 1}, {20, 5}, {60, 24}, {80, 24}, {300, 80}} {
		text := Render(f, size[0], size[1])
		lines := strings.Split(text, "\n")
		for _, line := range lines {
			if ansi.StringWidth(line) > size[0] || len(lines) > size[1] {
				t.Fatalf("does not fit into %v:\n%s", size, text)
			}
		}
		if size[1] >= 24 && (!strings.Contains(text, "1.5 ms") || !strings.Contains(text, "lock0")) {
			t.Errorf("a table is missing with %v:\n%s", size, text)
		}
	}
}

// A key changes the next measurements, and another one ends the program and its measurement.
func TestKeys(t *testing.T) {
	keys, keyboard := io.Pipe()
	defer keyboard.Close()
	pressed := false
	err := Run(t.Context(), keys, new(bytes.Buffer), Frame{}, 2, time.Second, func(ctx context.Context, depth int) (Frame, error) {
		switch {
		case !pressed:
			pressed = true
			_, _ = io.WriteString(keyboard, "+")
		case depth == 3:
			_, _ = io.WriteString(keyboard, "q")
			<-ctx.Done()
		}
		return Frame{}, ctx.Err()
	})
	if err != nil {
		t.Error(err)
	}
}

// The screen stops calling the cluster healthy while a measurement hangs or fails, also after a pause.
func TestOldFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		depth, results, messages := new(atomic.Int32), make(chan error), make(chan tea.Msg, 8)
		go repeat(ctx, depth, time.Second, func(ctx context.Context, _ int) (Frame, error) {
			select {
			case err := <-results:
				return Frame{Condition: "healthy", Leader: "m1"}, err
			case <-ctx.Done():
				return Frame{}, ctx.Err()
			}
		}, func(m tea.Msg) { messages <- m })
		var model tea.Model = screen{depth: depth}
		want := func(healthy bool, head string) {
			t.Helper()
			for synctest.Wait(); len(messages) > 0; {
				model, _ = model.Update(<-messages)
			}
			if text := model.View().Content; strings.Contains(text, "is healthy. Leader: m1") != healthy || !strings.HasPrefix(text, head) {
				t.Fatalf("want healthy %t and %q:\n%s", healthy, head, text)
			}
		}
		old := "OLD MEASUREMENT of " + time.Now().Format(time.TimeOnly)
		paused := "PAUSED at " + time.Now().Format(time.TimeOnly)
		results <- nil
		time.Sleep(staleAfter)
		want(true, "q: quit")
		time.Sleep(time.Second)
		want(false, old+": the members have not answered")
		results <- errors.New("refused")
		time.Sleep(time.Minute)
		want(false, old+": refused")
		messages <- tea.KeyPressMsg{Code: 'p', Text: "p"}
		want(true, paused)
		results <- nil
		want(true, paused)
		messages <- tea.KeyPressMsg{Code: 'p', Text: "p"}
		want(true, "q: quit")
	})
}
