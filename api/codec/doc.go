// Package codec is the gRPC codec of this API. It has the same name, "proto", and the same encoding
// as the standard codec of gRPC, but it is faster:
//
//   - Generated code (the methods ...VT) encodes and decodes the messages of this API without
//     reflection, into one buffer of the right size.
//   - Handlers can send messages that are already encoded ([Encoded]). So an event for a thousand
//     watchers is encoded once, and rows of the store need not be decoded.
//   - A received message is copied once. Its bytes and string fields share the memory of the copy,
//     so they need no allocations of their own.
//
// Messages for which gogo has generated an encoder use that. The protobuf library encodes and decodes all
// other messages, for example those of the health service.
//
// # Use
//
// A server uses the codec with the option grpc.ForceServerCodecV2(codec.New()), and a client with
// grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec.New())). It is never registered globally. Any
// goroutine may use a Codec.
//
// Generated server interfaces have typed results. To send an Encoded message on a stream, call
// SendMsg. To send one as the response of a unary call, return it from the handler of a
// grpc.MethodDesc or from an interceptor.
//
// # Ownership of memory
//
// A message to send is encoded into a buffer from gRPC's pool, which gRPC returns to the pool after
// it has sent the message. The buffers of an Encoded message are not copied, so they must not
// change any more.
//
// A received message shares no memory with gRPC's buffers. Its fields may be kept for any time and
// may be appended to. But each of them keeps the memory of the whole message in use. So clone a
// small field of a large message to keep it for long.
//
// # Limits
//
// Transactions can be nested, and the generated decoders are recursive. Unmarshal therefore returns
// an error for a TxnRequest or TxnResponse with more than [MaxNesting] levels, which could overflow
// the stack.
package codec
