package main

import (
	"time"

	"github.com/coordd/coordd/client"
)

const (
	// name is the name of the lock, queue or barrier of each trial.
	name = "bench"
	// ttl is so long that leases are rarely renewed during a trial.
	ttl = time.Hour
)

// connector returns the kit of a new client, which ends with the trial.
type connector func(*trial) *kit

// kit has the recipes of one client. Those that etcd lacks are nil in its kit.
type kit struct {
	// The functions for locks start a session.
	mutex, tryMutex, reader, writer, election func() lock
	leader                                    func() (read func())

	queue, priorityQueue queue
	barrier              barrier
	// doubleBarrier starts a session. The result enters and leaves the barrier with a name.
	doubleBarrier func() (pass func(name string, count int))
	increment     func(key string)

	// native is coordd's client. In the kit of etcd, it only calls etcd's services Lock and Election.
	native func() *client.Client
}

// lock acquires a lock, and returns the function that releases it. A try that fails returns nil.
type lock func() (release func())

type queue struct{ enqueue, dequeue func() }

type barrier struct{ close, open, wait func() }
