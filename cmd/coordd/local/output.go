package local

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

const (
	// queuedTexts is the number of texts that can wait for the reader of the output.
	queuedTexts = 1000
	// flushLimit is the time for which a supervisor that ends waits for that reader.
	flushLimit = 2 * time.Second
)

// queuedText is a text that waits for the reader of the output.
type queuedText struct {
	text    string
	dropped int // the number of lines after the text for which the queue had no room
}

// queueOutput returns a function that writes whole lines to out without waiting, so that a pipe which nobody reads
// cannot block the cluster. It drops the lines if the queue is full, and the output shows their number in their place.
// flush waits for the queue, but at most for flushLimit.
func queueOutput(out io.Writer) (write func(string), flush func()) {
	texts, ending, done := make(chan *queuedText, queuedTexts), make(chan struct{}), make(chan struct{})
	var mu sync.Mutex // guards last, and the field dropped of all texts
	var last *queuedText
	go func() {
		defer close(done)
		for {
			select {
			case next := <-texts:
				mu.Lock()
				text := next.text + droppedNotice(next.dropped)
				mu.Unlock()
				_, _ = io.WriteString(out, text) // The cluster runs without a reader, too.
			case <-ending:
				if len(texts) == 0 {
					return
				}
			}
		}
	}()
	write = func(text string) {
		mu.Lock()
		defer mu.Unlock()
		next := &queuedText{text: text}
		select {
		case texts <- next:
			last = next
		default:
			last.dropped += strings.Count(text, "\n")
		}
	}
	return write, func() {
		close(ending)
		select {
		case <-done:
		case <-time.After(flushLimit):
		}
	}
}

// droppedNotice returns the line that replaces a number of dropped lines, or "" if the number is 0.
func droppedNotice(lines int) string {
	switch lines {
	case 0:
		return ""
	case 1:
		return "Dropped 1 line here, because the output was not read in time.\n"
	}
	return fmt.Sprintf("Dropped %d lines here, because the output was not read in time.\n", lines)
}
