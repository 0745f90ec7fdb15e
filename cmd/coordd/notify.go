package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"

	"github.com/coordd/coordd/embed"
)

const (
	// startExtension is the time that a starting member gets from systemd after each sign of progress.
	startExtension = 5 * time.Minute
	// maxStatus is the maximum length of a status, in bytes. systemd ignores messages above 4 KiB.
	maxStatus = 2000
)

// notifySystemd returns a function that reports the state of a member or proxy to systemd, for units with Type=notify.
// It never blocks: if systemd reads slowly, only the latest state waits. One goroutine may call it at a time. When ctx
// ends, systemd learns that the program stops.
func notifySystemd(ctx context.Context, lg *zap.Logger) func(embed.State) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return func(embed.State) {}
	}
	states := make(chan embed.State, 1)
	go func() { // ends with ctx
		last := ""
		for {
			select {
			case s := <-states:
				// A wait without progress runs into the timeout of the unit. A member that is quarantined must keep
				// running for the operator.
				message := notification(s)
				if message == last && !s.Aside {
					continue
				}
				if _, err := daemon.SdNotify(false, message); err != nil && message != last {
					lg.Warn("cannot notify systemd", zap.Error(err), zap.String("next-step", "make NOTIFY_SOCKET accessible, or use Type=simple"))
				}
				last = message
			case <-ctx.Done():
				_, _ = daemon.SdNotify(false, daemon.SdNotifyStopping+"\nSTATUS=stopping") // systemd also sees the exit
				return
			}
		}
	}()
	return func(s embed.State) {
		select {
		case <-states:
		default:
		}
		states <- s
	}
}

// notification returns the message for a state.
func notification(s embed.State) string {
	if s.Reason == "" {
		return daemon.SdNotifyReady + "\nSTATUS=serving clients"
	}
	reason := strings.ToValidUTF8(s.Reason[:min(len(s.Reason), maxStatus)], "")
	return fmt.Sprintf("STATUS=not ready: %s\nEXTEND_TIMEOUT_USEC=%d", strings.Join(strings.Fields(reason), " "), startExtension.Microseconds())
}
