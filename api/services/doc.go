// Package services contains the gRPC clients and server interfaces of all services.
//
// These are the services:
//
//   - KV, Watch, Lease, Cluster, Maintenance, Auth, Lock and Election of the v3 API
//   - Locks and Elections, which only coordd has
//   - Peer, which only members use
//
// The code is generated from api/proto/coordd/services by tools/pbgen. On the wire, the services of
// the v3 API have the names from that API, such as /etcdserverpb.KV/Range. In the .proto files they
// have other names, such as coordd.services.KV. So their definitions do not collide with those of
// etcd's client in the same program. Clients in other languages are generated from the copies in
// api/proto/clients, which have the names on the wire. [Descriptors] describes these for gRPC's
// reflection service.
//
// [HTTPPaths] returns the paths at which servers offer methods as JSON.
//
// Servers embed the Unimplemented type of their service. Servers and clients should use the codec
// of package codec, which can also send messages that are already encoded.
package services
