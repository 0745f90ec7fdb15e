package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	slowFlush  = "slowflush"
	flushDelay = 200 * time.Millisecond
)

// injector starts a fault at the member sick. The member other is the far end of a broken link.
// An injector that has to undo its fault returns only after ctx has ended.
type injector func(ctx context.Context, sick, other *member) error

var faultKinds = map[string]struct {
	title  string
	slow   bool // whether the member only gets slower
	inject injector
}{
	"slowdisk": {"slow disk", true, stutter(freezeDisk)},
	slowFlush:  {"each flush takes 200 ms", true, delayFlushes},
	"starved":  {"starved of CPU time", true, stutter(stopProcess)},
	"hungdisk": {"hanging disk", false, freezeDisk},
	"kill":     {"process killed", false, killProcess},
	"loss":     {"20 % packet loss", false, filter("numgen random mod 100 < 20 drop", "accept")},
	"off":      {"power off", false, filter("drop", "drop")},
	"cut":      {"cut off from the others", false, filter("ip saddr != "+clientIP+" drop", "ip daddr != "+clientIP+" drop")},
	"link":     {"one link is down", false, filter("ip saddr OTHER drop", "ip daddr OTHER drop")},
	"noaccept": {"inbound blocked", false, filter("tcp dport "+peerPort+" drop", "accept")},
	"nodial":   {"outbound blocked", false, filter("accept", "tcp dport "+peerPort+" drop")},
}

// filter applies rules of nftables to the incoming and the outgoing packets of a member.
func filter(in, out string) injector {
	return func(ctx context.Context, sick, other *member) error {
		err := shell(ctx, strings.ReplaceAll(fmt.Sprintf(`nsenter --net=%s nft 'table inet fault {
			chain i { type filter hook input priority 0; %s; }
			chain o { type filter hook output priority 0; %s; }
		}'`, sick.namespace(), in, out), "OTHER", other.ip))
		if ctx.Err() != nil {
			return errLateFault
		}
		return err
	}
}

// stutter holds a fault for 300 of every 310 ms.
func stutter(hold injector) injector {
	return func(ctx context.Context, sick, other *member) error {
		for ctx.Err() == nil {
			stall, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
			err := hold(stall, sick, other)
			cancel()
			if err != nil {
				return err
			}
			sleep(ctx, 10*time.Millisecond)
		}
		return nil
	}
}

func freezeDisk(ctx context.Context, sick, _ *member) error {
	const freeze, thaw = 0xC0045877, 0xC0045878 // FIFREEZE and FITHAW
	dir, err := os.Open(sick.dir())
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.IoctlSetInt(int(dir.Fd()), freeze, 0); err != nil {
		return os.NewSyscallError("FIFREEZE", err)
	}
	<-ctx.Done()
	return os.NewSyscallError("FITHAW", unix.IoctlSetInt(int(dir.Fd()), thaw, 0))
}

func stopProcess(ctx context.Context, sick, _ *member) error {
	if err := sick.process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	<-ctx.Done()
	return sick.process.Signal(syscall.SIGCONT)
}

func killProcess(_ context.Context, sick, _ *member) error {
	sick.kill()
	return nil
}

// delayFlushes slows down the disk. It returns an error unless the member's own metrics confirm the
// delay, because a server could flush with a system call that the filter does not cover.
func delayFlushes(ctx context.Context, sick, _ *member) error {
	sick.disk.Slow(flushDelay)
	defer sick.disk.Slow(0)
	before, errBefore := sick.metrics(ctx)
	if ctx.Err() != nil {
		return errLateFault
	}
	<-ctx.Done()
	after, errAfter := sick.metrics(context.WithoutCancel(ctx))
	if err := errors.Join(errBefore, errAfter); err != nil {
		return err
	}
	return checkFlushes(before, after)
}

// checkFlushes returns an error unless the WAL was flushed slowly between two readings. One quick
// flush may have begun before the delay.
func checkFlushes(before, after metrics) error {
	all, quick := after[flushesMetric]-before[flushesMetric], after[quickFlushesMetric]-before[quickFlushesMetric]
	if _, ok := after[quickFlushesMetric]; !ok || quick > 1 || quick == all {
		return fmt.Errorf("the member's metrics do not confirm the delay: %v of %v flushes of the WAL were quick", quick, all)
	}
	return nil
}
