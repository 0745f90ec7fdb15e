package main

// This file describes what a Kubernetes cluster stores and writes.

import (
	"encoding/binary"
	"math/rand/v2"
	"time"
)

// resource is one kind of object, such as pods.
type resource struct {
	prefix  string
	objects int     // number of keys for each node
	bytes   int     // size of a value
	rate    float64 // writes per second for each node
	// life is the number of writes from the creation of an object to its deletion, both included.
	// After the deletion, a new object takes its place. With 0, objects are only updated.
	life   int
	inTurn bool // objects are written in turn, and not at random
	// expires means that each write creates a key with a lease. API servers do not watch such keys.
	expires bool
}

// mix is the resources of a cluster.
type mix []resource

const (
	leasePrefix = "/registry/leases/kube-node-lease/"
	nodePrefix  = "/registry/minions/"
	podPrefix   = "/registry/pods/default/"
	eventPrefix = "/registry/events/default/"
	podBytes    = 10_000
)

var (
	// busyMix has 1,000 writes of pods per second for 5,000 nodes. A pod causes six writes and five
	// events. It exists after five of its six writes, so a node has 30 pods.
	busyMix = mix{
		{prefix: leasePrefix, objects: 1, bytes: 533, rate: 1. / 10, inTurn: true},
		{prefix: nodePrefix, objects: 1, bytes: 25_000, rate: 1. / 300, inTurn: true},
		{prefix: podPrefix, objects: 36, bytes: podBytes, rate: 1. / 5, life: 6},
		{prefix: eventPrefix, bytes: 700, rate: 1. / 6, expires: true},
	}
	// lightMix has few and small pods, so three quarters of its writes renew the leases of nodes.
	lightMix = mix{
		{prefix: leasePrefix, objects: 1, bytes: 500, rate: 0.075, inTurn: true},
		{prefix: nodePrefix, objects: 1, bytes: 6000, rate: 0.003},
		{prefix: podPrefix, objects: 3, bytes: 4000, rate: 0.017},
		{prefix: eventPrefix, bytes: 700, rate: 0.005, expires: true},
	}
	// podMix only updates pods. Each node stands for one pod.
	podMix = mix{{prefix: podPrefix, objects: 1, bytes: podBytes, rate: 1}}
)

// rate returns the writes per second for each node.
func (m mix) rate() (total float64) {
	for _, r := range m {
		total += r.rate
	}
	return total
}

// bytes returns the size of the values of one node, if all its keys exist.
func (m mix) bytes() (total int64) {
	for _, r := range m {
		total += int64(r.objects * r.bytes)
	}
	return total
}

// pick returns the index of a random resource, in proportion to the rates.
func (m mix) pick() int {
	x := rand.Float64() * m.rate()
	for i, r := range m {
		if x -= r.rate; x < 0 {
			return i
		}
	}
	return len(m) - 1
}

// phrases stand for the names of fields, images and labels, which objects repeat.
var phrases = func() (all [28]string) {
	for i := range all {
		all[i] = letters(40)
	}
	return all
}()

// objectValue returns a value that begins with a time. It consists of phrases and random bytes, so
// that 10 kB compress to about a third, like a real pod.
func objectValue(size int, at time.Duration) string {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, size+len(phrases[0])+8), uint64(at))
	for len(b) < size {
		b = binary.BigEndian.AppendUint64(append(b, phrases[rand.IntN(len(phrases))]...), rand.Uint64())
	}
	return string(b[:size])
}

// timeOf returns the time of a result of objectValue.
func timeOf(value []byte) time.Duration { return time.Duration(binary.BigEndian.Uint64(value)) }
