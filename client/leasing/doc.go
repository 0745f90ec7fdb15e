// Package leasing caches single keys in memory and keeps reads linearizable: a read sees every
// write that finished before the read started, whoever made it.
//
//	kv, err := leasing.New(ctx, c, "leases/")
//	if err != nil {
//		return err
//	}
//	defer kv.Close()
//	r, err := kv.Get(ctx, "config") // the second read does not ask the cluster
//
// Use it for keys that one program reads far more often than anybody writes them. If many programs
// read the same keys, use package cache.
//
// # Types
//
// Each program has a [KV]. All KVs with the same leasing prefix work together, and at most one of
// them holds a key. The holder reads the key from memory and writes it without asking others. Other
// KVs read from the server. To write, they ask the holder to give up the key, and wait until it
// has. A KV tries to hold a key when it reads the key and there is no holder.
//
// # Keys
//
// The holder of key k has the leasing key prefix + k, with an empty value and the holder's lease.
// To ask for the key, others put the value "REVOKE" and keep the lease. The holder gives up the key
// by deleting the leasing key. Etcd's package leasing uses the same keys, so both work together.
//
// # Full quotas
//
// A full store or prefix refuses the put that asks for a key, but deletions must work, because they
// make room. So with its first leasing key, a KV also creates a recall key: the key prefix + "\x00bell-" +
// the id of its lease, attached to that lease. A write without puts that has no space to ask deletes
// the holder's recall key instead. The holder then gives up all its keys, and continues with a new lease.
// The writer still waits until the leasing key is gone, so the guarantee does not depend on recall keys.
//
// A holder has no recall key if it uses etcd's package, or may write only a part of
// the leasing prefix. At a full quota, the deletion of its keys fails with [ErrHeld] and
// errs.ErrNoSpace. The same happens if the writer may not delete the recall key.
//
// # Rules
//
//  1. A KV starts to hold a key, or writes a key that it does not hold, in a transaction with the
//     condition that the leasing key does not exist. To delete a range, the condition is that there
//     are no leasing keys for the whole range.
//  2. A holder writes with the condition that the leasing key has the create revision at which it
//     started to hold the key.
//  3. A holder removes the pair from memory before it deletes the leasing key.
//  4. A key that is attached to a lease of the user is never held, because the lease can delete it
//     at any time.
//
// So while a leasing key exists, only the holder changes the key. A delayed write has no effect
// once the leasing key of its condition is deleted, even if its caller has given up. Watches only
// make the protocol faster: a delayed watch does not break the guarantee.
//
// Writes without this package break the guarantee unless they have the condition
// client.KeyMissing(prefix+key). So do revokes of a lease and deletes of a leasing key by an
// operator, until the holder receives the event. Reads without this package are always safe.
//
// # Time
//
// A KV must not use a key from memory after its lease may have ended. So it checks the clock for
// each read from memory: an eighth of the time to live must remain, counted from when the last
// successful renewal was sent. It checks the monotonic clock and the wall clock, since the
// monotonic clock of some machines stops during sleep. So a process that was paused never returns
// an old value. The remaining risk is a clock that is slower than that of the server by more than
// an eighth.
//
// # Failures
//
//   - If a holder dies, others can read its keys, and write them after the lease has ended.
//   - If a holder is disconnected, the same applies, and its own reads wait for a server. When it
//     is connected again, it gets a new lease and starts to hold keys again.
//   - If the outcome of a holder's write is unknown, it gives up the key. The caller gets
//     client.ErrUnknownOutcome.
//   - If the outcome of writing a leasing key is unknown, the key could be created later without a
//     holder that deletes it. So the KV revokes its lease, which makes the write fail, and
//     continues with a new lease.
//
// # Reads from memory
//
// A KV reads from memory for a Get of one key without revisions, including WithCountOnly and
// WithKeysOnly. It does the same for a transaction if it holds all keys of the conditions and of
// the branch that runs, and that branch only reads. The header contains the largest revision that
// the KV has seen, at which the response was current. All other requests go to the server. A range
// can contain leasing keys. Delete does not delete them, because that would end the holds of others
// without asking.
//
// # Fairness
//
// A KV that has given up a key, or found another holder, does not try to hold the key for some time
// ([WithRest]). So a writer has to ask each other KV at most once in that time.
//
// # Goroutines and locks
//
// Each KV has one goroutine for its lease, from New to Close, one for its recall key, one for each key
// that it holds, and one for each key that it tries to hold. The latter does not end with the context of a caller,
// which would leave the outcome unknown. All of them end with the lease at the latest, and Close
// waits for them. KV.mu guards all state and is not held during calls to a server. Reads from
// memory hold it for reading, and check the clock while they do.
package leasing
