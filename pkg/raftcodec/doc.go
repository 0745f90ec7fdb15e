// Package raftcodec encodes and decodes Raft entries and messages. The WAL and the streams between members use it for
// every entry, so it does not use protobuf reflection, which is slower.
//
// This package is not a supported API: programs should use client or embed.
//
// # Format
//
// All numbers are unsigned varints, as in encoding/binary. A byte string is its length followed by
// its bytes. A field that is nil is left out, and decoded as nil, so a decoded message is equal to
// the encoded one.
//
//	entry     mask(1 byte) [term] [index] [type] [data]
//	message   mask [type] [to] [from] [term] [logTerm] [index] [commit] [vote]
//	          [rejectHint] [reject(1 byte)] [context] [snapshot] [entries] [responses]
//	entries   count, then the entries
//	responses count, then the messages
//	snapshot  mask(1 byte) [data] [metadata]
//	metadata  mask(1 byte) [conf state] [index] [term]
//	confstate mask(1 byte) [voters] [learners] [outgoing] [next] [auto leave(1 byte)]
//	batch     version(1 byte) count, then the messages
//
// A mask has one bit for each optional field, in the order above, lowest bit first. Decoders reject
// masks with other bits, so later versions can use those for new fields. Only a batch contains the
// version of the format. A WAL segment has a version of its own.
//
// # Decoding
//
// Decoders never panic. For malformed input they return an error that wraps [ErrMalformed]. They
// check each count and length against the size of the input. So the memory that they allocate is
// proportional to the size of the input.
//
// Byte strings in the result share memory with the input, so the input must not change while the
// result is in use. Entries are allocated in blocks of up to 256. A block stays in memory as long
// as one of its entries is in use.
//
// Any goroutine may call the functions of this package.
package raftcodec
