// Package api contains the OpenAPI file, and the tests of the wire API. The API itself is in the
// packages below it.
//
// The API is compatible with etcd v3, so the field numbers, field types and method names of that
// protocol must not change. The .proto files in api/proto have packages and file names of their
// own. So a program can use this module together with etcd's modules.
//
//	kvpb, authpb, rpcpb, memberpb, lockpb, electionpb  messages of the v3 API
//	coorddpb                                           messages of coordd's own services
//	requestpb, leasepb                                 messages in the log and in the data file
//	peerpb                                             messages between members
//	services                                           gRPC clients and servers of all services
//	fieldnum                                           field numbers, for messages encoded by hand
//	codec                                              the gRPC codec for all messages
//	errs, errs/grpcerr                                 the errors of servers and clients
//
// After a change of a .proto file, run "make gen" and commit the generated code, too.
package api
