package cli

// This part, the files interrupt*.go, makes sure that a signal ends a command, whatever the command waits for.
//
// A signal only ends the command's context, so that the command can release its lock or remove its temporary files.
// But a system call on a pipe or a terminal does not notice the end of a context. There are two remedies:
//
//   - [InterruptibleWriter] abandons a write that blocks. The command gets an error, and still cleans up.
//   - [WithInterruptLimit] reports a command that does not end in time, for example because it reads a hanging file.
//     The program then removes only its temporary copies of data. Work that needs longer, and has its own limits, calls
//     [PostponeInterrupt].
//
// An abandoned write keeps its goroutine until the program ends. Each InterruptibleWriter has at most one.
