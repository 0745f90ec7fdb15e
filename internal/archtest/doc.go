// Package archtest checks the rules of this repository. Its tests parse every source file. They
// fail with the file, the line, the rule, the reason and a remedy if a rule is broken. Nothing is
// compiled, so the rules also work while the code does not build.
//
// Each rule is a function that reports each violation in a [Tree] as a [Finding]:
//
//	layers    imports between top-level folders go down, in the order of layers.go
//	pure      the replicated state machine uses no clock, random source or network
//	library   libraries use no global registry, logger or flag set, and do not end the process
//	init      there are no init functions
//	globals   package variables have an initial value
//	docs      every package and every exported identifier has a comment
//	size      files have up to 400 statements, and functions up to 70
//	names     no name contains Manager, Helper or Util
//	sleep     tests wait for conditions and do not sleep
//	marks     no comment marks unfinished work
//	paths     no text contains a path that exists on one machine only
//	used      other packages use what a package exports
//	supported packages that programs should not import say so
//	errtext   errors are recognized by their text only beside its definition
//	shell     only package keytext quotes for shells, and suggested commands use it
//	examples  examples import no internal package
//	modules   package embed imports no module that a node does not need
//	trap      the memory map of the data file is read only under pages.TrapFaults
//
// make check also runs TestNoDeadCode, which compiles the product to find the functions that no program reaches.
//
// An exception from a rule is an entry in the table of that rule, with a reason. An exception that
// is not needed any more is reported, too. The tables may name directories that do not exist yet.
//
// Each file in testdata is a small source tree in txtar format that tests a rule. Its header lists
// the expected findings.
package archtest
