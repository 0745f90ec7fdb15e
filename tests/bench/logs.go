package main

// This file keeps what explains a slow step: the logs of the members, and the latencies of each second.

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// fileOf returns the path of one of the trial's files in a directory.
func (t *trial) fileOf(dir, name string) string {
	return filepath.Join(dir, unsafeInName.ReplaceAllString(t.name, "_")+"_"+name)
}

// keepLogs copies the output of the members, if -logs is set.
func (t *trial) keepLogs() (err error) {
	if t.logs == "" {
		return nil
	}
	for _, m := range t.nodes {
		log, readErr := os.ReadFile(m.dir + ".log")
		err = errors.Join(err, readErr, os.WriteFile(t.fileOf(t.logs, m.name+".log"), log, 0o644))
	}
	return err
}

// keepSeconds writes a table with a row for each second of each step, if -logs is set.
func (o *operator) keepSeconds(writes []write) error {
	if o.logs == "" {
		return nil
	}
	table := bytes.NewBufferString("time\tputs/s\tp50, ms\tp99, ms\tslowest, ms\tstep\n")
	zero := time.Now().Add(-o.now())
	for _, s := range o.steps {
		for from := s.from; from < s.to; from += time.Second {
			l, rate := period{from, min(from+time.Second, s.to)}.of(writes)
			fmt.Fprintf(table, "%s\t%.0f\t%.1f\t%.1f\t%.1f\t%s\n", zero.Add(from).UTC().Format("15:04:05.0"),
				rate, ms(l.quantile(.5)), ms(l.quantile(.99)), ms(l.quantile(1)), s.name)
		}
	}
	return os.WriteFile(o.fileOf(o.logs, "seconds.tsv"), table.Bytes(), 0o644)
}
