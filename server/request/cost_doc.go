package request

// This part, the files cost*.go, estimates what a write makes the members do, before the write is proposed. A committed
// entry cannot be interrupted, and all other writes wait for it.
//
// # Terms
//
//   - A step is the work of comparing one key in the index. Reading a row, sorting it and storing a
//     value again take several steps.
//   - The weight of a write is its steps without those of its smaller branch, and a surcharge for what
//     may grow until it is applied.
//   - A turn is the permission to have a write of some weight on its way.
//
// # Rules
//
// A write with too many steps is refused. All branches count, since the choice may change until the
// write is applied. The two largest operations do not count, so a transaction can compare and read one
// range of any size. Deletions and plain puts do not count either: their work is bounded by bytes that
// somebody has sent.
//
// The turns of one user at one member have a limited weight together. So a queue of costly writes
// forms before the log, where other users pass it. Light writes need no turn. A heavy write runs alone,
// and is estimated after the member has caught up.
//
// A compare of a revision, version or lease takes one step for each key of its range. A compare of values or a read
// takes 4 for each key, 8 if sorted, and one for each KiB. A limit helps only without sorting and filters. A read
// at a given revision takes one more for each key that its range has had since then. A put with ignore_value takes
// 32 for each KiB. count_only at the current revision takes none. Without authentication, all clients share the
// turns of one user.
//
// Estimates are no replicated state, and may differ between members. They miss what is written through
// other members at the same time.
//
// # Goroutines and locks
//
// The package starts no goroutine. Any goroutine may use [CostLimiter]. Limiter.mu is never held during a wait.
