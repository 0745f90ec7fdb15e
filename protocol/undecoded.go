package protocol

// This file lets a caller in the same process receive the responses of a call without decoding them.
//
// A large response keeps its share of the member's memory budget until its buffers are freed. A caller that only
// passes it on, such as the HTTP gateway, frees them while its own client reads, and needs no copy outside the budget.

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// Undecoded is a call option for the connections of package inproc. Other connections ignore it, and decode as usual.
type Undecoded struct {
	grpc.EmptyCallOption
	// Take gets each response, and must free its buffers. It runs within Invoke or RecvMsg, whose message then stays
	// unchanged.
	Take func(response mem.BufferSlice)
}
