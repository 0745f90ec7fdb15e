// Package coorddpb contains the messages of the services Locks, Elections, History, Diagnostics and Calls, which
// the v3 API does not have.
//
// The code is generated from api/proto by tools/pbgen. Besides the usual protobuf methods, each
// message has MarshalVT, SizeVT, UnmarshalVT and UnmarshalVTUnsafe, which do not use reflection.
// After UnmarshalVTUnsafe, bytes and string fields share memory with the input, so the input must
// not change. Any number of goroutines may read a message while none changes it.
package coorddpb
