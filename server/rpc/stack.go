package rpc

// callStack is the room, in bytes, that a small call needs on the stack below its handler.
const callStack = 4 << 10

// growStack makes the runtime grow the stack of a new goroutine now, while it has few frames. The cost of that depends
// on their number, and is about twice as high in the depth of gRPC's code that receives the request. Workers with grown
// stacks would avoid it, but gRPC keeps a fixed number of them also at rest.
//
// The argument must be false. The size of the frame has the effect, and its bytes need not be cleared.
//
//go:noinline
func growStack(touch bool) {
	if touch {
		var frame [callStack]byte
		keepFrame(frame[:])
	}
}

// keepFrame keeps the compiler from removing its argument.
//
//go:noinline
func keepFrame([]byte) {}
