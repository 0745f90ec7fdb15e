package embed

import (
	"errors"
	"fmt"
	"os"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/coordd/coordd/server/rpc"
)

// open opens the audit log, or returns nil if it is disabled. Calls do not wait for the file: lines that
// it does not accept in time are dropped, and a line with their number replaces them. The returned
// function writes the remaining lines and closes the file. A goroutine that removes old files stays
// behind.
func (o AuditOptions) open() (*rpc.AuditLog, func() error, error) {
	if o.Path == "" {
		return nil, func() error { return nil }, nil
	}
	f, err := os.OpenFile(o.Path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, nil, fmt.Errorf("audit log: %w: check --audit-log-path", err)
	}
	if err := f.Close(); err != nil {
		return nil, nil, fmt.Errorf("audit log %s: %w", o.Path, err)
	}
	file := &lumberjack.Logger{
		Filename:   o.Path,
		MaxSize:    int(o.MaxSize),
		MaxBackups: int(o.MaxBackups),
		MaxAge:     int(o.MaxAge),
	}
	buffer := newLogBuffer(file, func(dropped int) []byte {
		return fmt.Appendf(nil, `{"time":%q,"dropped":%d}`+"\n", time.Now().UTC().Format(rpc.AuditTimeFormat), dropped)
	})
	closeAll := func() error {
		if err := buffer.Close(); err != nil {
			return err // closing the file could block, too
		}
		return file.Close()
	}
	return rpc.NewAuditLog(rpc.AuditOptions{Out: buffer, Reads: uint64(o.Reads), Writes: uint64(o.Writes)}), closeAll, nil
}

// openAudit opens the audit log, which is closed together with the log.
func (n *Node) openAudit() error {
	l, closeAudit, err := n.cfg.Audit.open()
	if err != nil {
		return err
	}
	closeLog := n.closeLog
	n.audit = l
	n.closeLog = func() error { return errors.Join(closeAudit(), closeLog()) }
	return nil
}
