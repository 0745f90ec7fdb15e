// Package archtest checks the rules of this repository. Its tests parse every source file. They
// fail with the file, the line, the rule, the reason and a remedy if a rule is broken. Nothing is
// compiled, so the rules also work while the code does not build.
//
// Each rule is a function that reports each violation in a [Tree] as a [Finding]:
//
//	layers    imports between top-level folders go down, in the order of layers.go
//	modules   package embed imports no module that a node does not need
//	pure      the replicated state machine uses no clock, random source or network
//	trap      the memory map of the data file is read only under pages.TrapFaults
//	shell     only package keytext quotes for shells, and suggested commands use it
//	exit      libraries do not end the process
//	errtext   errors are recognized by their text only beside its definition
//	used      other packages use what a package exports
//	supported packages that programs should not import say so
//	examples  examples import no internal package
//	sleep     tests wait for conditions and do not sleep
//
// make check also runs TestNoDeadCode, which compiles the product to find the functions that no program reaches.
//
// Add a rule only for a mistake that has happened, or for an invariant of safety that no test can check. An exception
// from a rule is an entry in the table of that rule, with a reason.
//
// Each file in testdata is a small source tree in txtar format that tests a rule. Its header lists
// the expected findings.
package archtest
