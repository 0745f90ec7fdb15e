package sim

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/coordd/coordd/api/rpcpb"
	"github.com/coordd/coordd/pkg/vfs"
	"github.com/coordd/coordd/server"
	"github.com/coordd/coordd/wal"
)

// acked is a write of a drill that a member has acknowledged. Each has a key of its own.
type acked struct {
	key   string
	by    *member
	began time.Duration
	rev   int64
}

var drillKey = regexp.MustCompile(`drill/\d{6}`)

// serving returns what live does, if the member admits clients.
func (m *member) serving() (*server.Node, context.Context) {
	if n, life := m.live(); n != nil && isReady(n) {
		return n, life
	}
	return nil, nil
}

// keepWriting writes through one member, and notes if it is quarantined.
func (d *drill) keepWriting(m *member) {
	for d.stop.Err() == nil {
		d.put(m)
		if n := m.running(); n != nil {
			if why := n.Health().Aside; why != "" {
				d.book.Lock()
				d.quarantined[m] = why
				d.book.Unlock()
			}
		}
		pause(d.stop, time.Duration(d.think.Load()))
	}
}

// put writes a new key through a member, and reports whether that was acknowledged.
func (d *drill) put(m *member) (acked, bool) {
	n, life := m.serving()
	if n == nil {
		return acked{}, false
	}
	ctx, cancel := context.WithTimeout(life, time.Second)
	defer cancel()
	w := acked{key: fmt.Sprintf("drill/%06d", d.keys.Add(1)), by: m, began: d.now()}
	r, err := n.Put(ctx, &rpcpb.PutRequest{Key: []byte(w.key)})
	if err != nil || life.Err() != nil {
		return w, false
	}
	w.rev = r.Header.Revision
	d.book.Lock()
	defer d.book.Unlock()
	d.acked = append(d.acked, w)
	return w, true
}

func (d *drill) writes() []acked {
	d.book.Lock()
	defer d.book.Unlock()
	return slices.Clone(d.acked)
}

// awaitServing waits until each of the members has acknowledged a write.
func (d *drill) awaitServing(members ...*member) bool {
	for _, m := range members {
		if !d.await(recovery, func() bool { _, ok := d.put(m); return ok }) {
			d.violate("%s belongs to a healthy majority, but does not serve: %s", m.name, m.state())
			return false
		}
	}
	return true
}

// check lets all members reach each other, and checks the outcome of the mistake.
func (d *drill) check() {
	d.mend()
	d.idle(3 * time.Second)
	if !d.awaitServing(d.healthy...) {
		return
	}
	d.checkSides()
	d.stopNow()
	d.book.Lock()
	for _, m := range d.healthy {
		if why := d.quarantined[m]; why != "" {
			d.violate("%s belongs to a healthy majority, but has stood aside: %s", m.name, why)
		}
	}
	d.book.Unlock()
	d.checkCopies()
}

// checkSides checks that there is one cluster, or the alarm. It tells sides apart as clients do: by whether a member
// has the writes that another one has acknowledged.
func (d *drill) checkSides() {
	for _, m := range d.healthy {
		writes := d.writes()
		var got map[string]cell
		var err error
		if !d.await(recovery, func() bool {
			n, life := m.serving()
			if n != nil {
				got, err = content(life, n)
			}
			return n != nil && err == nil
		}) {
			d.violate("cannot read from %s: %v", m.name, err)
			return
		}
		competitors := map[*member]bool{}
		for _, w := range writes {
			if _, found := got[w.key]; found || w.began < d.since {
				continue
			}
			if competitors[w.by] = true; !d.maySplit || w.by == m {
				d.violate("two clusters have served: %s lacks %s, which %s has acknowledged at %v", m.name, w.key, w.by.name, w.began)
				return
			}
		}
		for o := range competitors {
			d.checkAlarm(m, o)
		}
	}
}

// checkAlarm checks that two members of different sides raise the alarm, unless o has stopped serving. Without
// certificates, a side has no evidence of another whose addresses it does not know. So then one alarm is enough.
func (d *drill) checkAlarm(m, o *member) {
	alarmed := func(m *member) bool { n := m.running(); return n != nil && n.Health().Split != "" }
	if !d.await(recovery, func() bool {
		if alarmed(m) && alarmed(o) || !d.network.certified && (alarmed(m) || alarmed(o)) {
			d.reached(splitAlarm)
			return true
		}
		n := o.running()
		return n == nil || n.Health().Aside != ""
	}) {
		d.violate("%s and %s serve as two clusters; they have the alarm: %t and %t", m.name, o.name, alarmed(m), alarmed(o))
	}
}

// checkRevisions checks that a successor does not use the revisions of its predecessor again.
func (d *drill) checkRevisions(successor *member) {
	var last int64
	writes := d.writes()
	isNew := func(w acked) bool { return w.by == successor && w.began >= d.since }
	for _, w := range writes {
		if !isNew(w) {
			last = max(last, w.rev)
		}
	}
	if i := slices.IndexFunc(writes, func(w acked) bool { return isNew(w) && w.rev <= last }); i >= 0 {
		d.violate("the successor has used revision %d, and its predecessor those up to %d", writes[i].rev, last)
	}
}

// checkCopies kills all members, and checks that each acknowledged write is on some disk.
func (d *drill) checkCopies() {
	d.crash(d.all()...)
	copies := map[string]int{}
	for _, m := range d.all() {
		keys, err := m.storedKeys()
		if err != nil {
			d.violate("cannot read the files of %s: %v", m.name, err)
		}
		for key := range keys {
			copies[key]++
		}
	}
	writes := d.writes()
	if i := slices.IndexFunc(writes, func(w acked) bool { return copies[w.key] == 0 }); i >= 0 {
		d.violate("no disk has %s, which %s has acknowledged at %v", writes[i].key, writes[i].by.name, writes[i].began)
	}
	if slices.ContainsFunc(writes, func(w acked) bool { return copies[w.key] == 1 && w.began < d.since }) {
		d.reached(onlyCopyKept)
	}
}

// storedKeys returns the keys of a drill in the WAL and the data file of a member that is down.
func (m *member) storedKeys() (keySet, error) {
	return readKeys(m.mem, m.walDir(), m.dataFile(m.lives))
}

// readKeys returns the keys of a drill in a WAL and a data file. Either may be missing.
func readKeys(files vfs.FS, walDir, dataFile string) (keySet, error) {
	keys := keySet{}
	if wal.Exists(files, walDir) {
		log, err := wal.Read(files, walDir)
		if err != nil {
			return nil, err
		}
		for _, e := range log.Entries {
			keys.note(e.GetData())
		}
	}
	return keys, keys.noteFile(dataFile)
}
