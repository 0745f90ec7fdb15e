// Package budget limits the memory for the responses of a server, shares it among the clients, and leaves a CPU to
// other work.
//
// This package is not a supported API: programs should use client or embed.
//
// A call opens a [Share] of the [Budget] and takes bytes from it while its response grows. The
// share returns them while the response is sent, and is closed afterwards. The context of the call
// carries the share to the code that reads the rows.
//
// # Waiting
//
// Take never waits, because its callers hold resources that others need, such as a view of the data
// file. If there is no memory for the call, Take returns [ErrFull]. The call then drops its
// response and calls [Share.Wait]. Wait returns when the call has memory for a whole response. The
// call then builds the response again.
//
// Responses of up to 8 KiB take nothing from the budget, so they never wait.
//
// # Oversized responses
//
// A call that exceeds the limit for one call can drop its response and call [Share.Oversize]. Its
// share then moves to a second budget, which serves one call at a time. Clients take turns there,
// too, and slow readers are disconnected. Other calls never wait for that memory.
//
// # Fairness
//
// These rules keep a client from holding up the others:
//
//   - A client gets memory at once only if as much remains free as the client then holds. So one
//     client uses at most half of the budget, and several clients always leave some memory for the
//     next one.
//   - Clients with waiting calls take turns, and the calls of a client are served in order of
//     arrival. A call that had to wait may use all free memory, but its client never gets more than
//     half of the budget.
//   - While the next call waits for memory, only responses of up to 2 MiB pass it.
//   - Of the larger responses, only a few are built at the same time, so that other work does not
//     have to wait for a processor. The others wait for their turn. A call that takes longer than a
//     second no longer counts, because it may wait for the disk.
//
// # Processors
//
// [Steps] keeps the goroutines that build and send large responses from using all processors.
//
// # Slow readers
//
// A response stays in memory until its client has read it. While calls wait, the budget disconnects
// a client in these cases:
//
//   - The client has read nothing of a response for 10 s.
//   - Another client waits for memory, and the client has read less than 1 MiB per second of a
//     response, not counting the first 10 s.
//
// # Dropped responses
//
// When a connection fails, gRPC drops the responses that are queued on it without notice. The
// garbage collector then closes their shares, see [CloseWith]. So the budget starts a garbage
// collection when calls wait and no memory is returned for a second.
//
// # Goroutines and locks
//
// While calls wait, a timer looks for slow readers every second. Budget.mu guards the budget and
// all its shares. No other lock is taken while it is held.
package budget
