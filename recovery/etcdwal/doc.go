// Package etcdwal reads the write-ahead log of a stopped etcd member, of the versions 3.5 to 3.7. It changes nothing.
// It also reads the store for the API version 2, where etcd 3.5 keeps its members.
//
// This package is not a supported API: programs should use client or embed.
//
// # Format
//
// The log is a directory of segments, whose names consist of a sequence number and the index of the
// first entry that may follow. A segment is a list of frames. A frame is a length in 8 bytes, little
// endian, a record, and zeros up to a multiple of 8 bytes. The lower 56 bits are the length of the
// record. If there are zeros, the highest byte is 0x80 plus their number.
//
// A record is a protobuf message with a type, a checksum and data. The checksum is a CRC-32C over the
// data of all records up to this one. Each segment begins with a record that repeats the last checksum
// of the previous segment.
//
// # Torn and damaged records
//
// etcd allocates a segment in advance, so zeros follow the last record. After a power cut, some sectors
// of the last write may be zeros, too. [Read] ends there, as etcd does, and reports the place in
// [Log.Torn]. etcd had not acknowledged anything of that write. All other damage is an error that names
// the file and the offset.
package etcdwal
