package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/coordd/coordd/client/concurrency"
)

const (
	queuePrefix = name + "/"
	// builders is the number of goroutines that set up a trial.
	builders = 20
)

// locker starts a session, and returns its lock.
type locker func(*trial, *kit) lock

func mutex(_ *trial, k *kit) lock    { return k.mutex() }
func tryMutex(_ *trial, k *kit) lock { return k.tryMutex() }
func reader(_ *trial, k *kit) lock   { return k.reader() }
func writer(_ *trial, k *kit) lock   { return k.writer() }
func election(_ *trial, k *kit) lock { return k.election() }

// locks returns the locks of n sessions. Some tens of them share a client, which is below the limits for streams.
func (t *trial) locks(n int, of locker) []lock {
	all := make([]lock, n)
	const perClient = 50
	t.each((n+perClient-1)/perClient, builders, func(i int) {
		k := t.connect(t)
		for j := i * perClient; j < min(n, (i+1)*perClient); j++ {
			all[j] = of(t, k)
		}
	})
	return all
}

// contend lets n sessions ask for the lock again and again. The result releases the lock of the next holder.
func (t *trial) contend(n int, of locker) (handOver func()) {
	turns := make(chan func(), n)
	for i, acquire := range t.locks(n, of) {
		t.spawn(func() {
			for released := make(chan bool, 1); ; receive(t, released) {
				release := acquire()
				turns <- func() {
					release()
					released <- true
				}
			}
		})
		if i%100 == 99 || i == n-1 {
			t.awaitKeys(queuePrefix, i+1)
		}
	}
	return func() { receive(t, turns)() }
}

func handOver(of locker) scenario {
	return func(t *trial, n int) func() { return t.contend(n, of) }
}

func failedTry(waiter, try locker) scenario {
	return func(t *trial, n int) func() {
		t.contend(n, waiter)
		acquire := try(t, t.connect(t))
		return func() { t.expect("a try to fail", acquire() == nil) }
	}
}

func readLeader(t *trial, n int) func() {
	t.contend(n, election)
	return t.connect(t).leader()
}

func besideHolders(holder, another locker) scenario {
	return func(t *trial, n int) func() {
		holders := t.locks(n, holder)
		t.each(n, builders, func(i int) { holders[i]() })
		acquire := another(t, t.connect(t))
		return func() {
			release := acquire()
			t.expect("to get the lock", release != nil)
			release()
		}
	}
}

// behindWriter lets readers queue behind a writer. When all hold the lock, they release it.
func behindWriter(writer, reader locker) scenario {
	return func(t *trial, n int) func() {
		write, readers := writer(t, t.connect(t)), t.locks(n, reader)
		return func() {
			release, held := write(), make(chan func(), n)
			for i, read := range readers {
				t.spawn(func() { held <- read() })
				if i%100 == 99 || i == n-1 {
					t.awaitKeys(queuePrefix, i+2)
				}
			}
			release()
			releases := make([]func(), n)
			for i := range releases {
				releases[i] = receive(t, held)
			}
			t.each(n, builders, func(i int) { releases[i]() })
		}
	}
}

// beforeWriter lets a writer wait for readers. They release the lock in the worst order, the newest first.
func beforeWriter(writer, reader locker) scenario {
	return func(t *trial, n int) func() {
		write, readers := writer(t, t.connect(t)), t.locks(n, reader)
		return func() {
			releases, held := make([]func(), n), make(chan func(), 1)
			for i, read := range readers {
				releases[n-1-i] = read()
			}
			t.spawn(func() { held <- write() })
			t.awaitKeys(queuePrefix, n+1)
			for _, release := range releases {
				release()
			}
			receive(t, held)()
		}
	}
}

// oncePer lets n callers offer a new job at the same time.
func oncePer(t *trial, n int) func() {
	c, jobs := t.newClient(), 0
	return func() {
		jobs++
		var once sync.Once
		t.each(n, n, func(int) {
			_, err := concurrency.OncePer(t.ctx, c, fmt.Sprint(name, jobs), time.Hour, func(context.Context) error {
				err := fmt.Errorf("job %d has run twice", jobs)
				once.Do(func() { err = nil })
				return err
			}, concurrency.WithTTL(ttl))
			t.check(err)
		})
	}
}
