// Package query answers Range requests, with their sorting, filters and limits. It adds to the reads of the store what
// the API has on top: sort orders, revision filters, keys_only, and the exact meaning of limit, more and count. The RPC
// services use it for reads, and package apply for reads in transactions.
//
// This package is not a supported API: programs should use client or embed.
//
// # Rows
//
// [Range] passes its results to a visitor as rows: kvpb.KeyValue messages in their encoded form, as
// the store keeps them. A row is valid during that call only. Services that answer over the network
// copy the bytes without decoding them. [Response] decodes them, for transactions.
//
// # Rules
//
//   - count is the number of keys in the interval at the revision read, regardless of limit and
//     filters. With count_only there are no rows, and more is false.
//   - A limit ≤ 0 is no limit. more reports whether limit has left rows out. With filters, only
//     rows that pass them count.
//   - The default order is ascending by key, which is the order of the store. Rows in this order go
//     directly from the store to the visitor.
//   - For any other order, Range reads the whole interval and keeps copies of the first limit rows
//     in that order. Rows that are equal in the sort target are in the order of keys.
//   - With a limit, the store finds the last keys, and the oldest or newest ones, without reading
//     the others. For an order by value, it skips long runs of keys with one short value.
//   - sort_order NONE with a target other than KEY means ascending by that target. If there is a
//     limit N and no filter, only the first N+1 keys of the interval are considered.
//   - keys_only removes the value and keeps all other fields. etcd 3.7 also removes the lease.
//   - A revision ≤ 0 is the current one.
//
// # Limits
//
// Range ends soon after its context has ended. If the context carries a share of a memory budget
// (package budget), the rows of the answer take their memory from there.
//
// The package has no state and starts no goroutines.
package query
