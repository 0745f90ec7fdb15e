// Package python tests the Python package in sdk/python under faults, on the deployments of package hosts. It needs root.
//
// Contenders are processes with Client, with AsyncClient, or with the Go client. They take one lock in turn, directly
// and through a proxy, and make fenced writes. Those in Python also watch all keys of the run. In a scene, one contender
// keeps the lock until a fault has hit it.
//
// A contender gets its kind, the prefix of the keys, the first revision to watch, and the name of a file. While that
// file exists, it does not release the lock. It prints these lines:
//
//	work TOKEN TIME       it has read CLOCK_MONOTONIC, and then found that it holds the lock
//	event REVISION KEY    its watch has yielded an event
//
// A pause after the clock was read only shortens the recorded work, so a busy machine causes no violation. The
// cluster's own history decides whether a write was stale, and which events a watch must have.
package python
