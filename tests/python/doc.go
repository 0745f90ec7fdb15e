// Package python tests the Python package in sdk/python under faults, on the deployments of package hosts. It needs root.
//
// Contenders are processes with Client, with AsyncClient, or with the Go client. They take one lock in turn, directly
// and through a proxy, make fenced writes, and offer to run one periodic job. Those in Python also take the lock as
// readers, cancel some of those waits, watch all keys of the run, observe the lock's first key, and update a
// registration. In a scene, one contender keeps the lock until a fault has hit it.
//
// A contender gets its kind, the prefix of the keys, the first revision to watch, and the name of a file. While that
// file exists, it does not release the lock. It prints these lines:
//
//	work TOKEN TIME       it has read CLOCK_MONOTONIC, and then found that it holds the lock
//	read TOKEN TIME       the same for a read lock
//	event REVISION KEY    its watch has yielded an event
//	leader TOKEN          its observer has yielded a leader, or 0 for none
//
// A pause after the clock was read only shortens the recorded work, so a busy machine causes no violation. The
// cluster's own history decides whether a write was stale, and which events a watch must have.
//
// Without -short, the faults of package hosts follow the scenes, and each check must find a deliberate bug in the
// Python package.
package python
