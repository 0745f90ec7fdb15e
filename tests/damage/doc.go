// Package damage tests that a damaged file causes no wrong answer, lost write, gap in a watch or
// crash, and that a member of three serves again without an operator.
//
// # Faults
//
// A fault harms one file of one member, while the member runs or after it was stopped or killed.
// It inverts a bit, zeroes a sector, gives a sector its earlier content, or cuts the file. It aims
// at bytes that are in use. The seed and the number of a fault determine its plan and its requests.
// They do not determine the timing, so the layout of the files can differ between two runs.
//
// Successive faults form a series, which shares a cluster. Some series have enough data for a saved
// index. A new cluster takes over after a violation, or when a single member no longer serves.
//
// # Checks
//
// One client calls the harmed member before and after the harm, and compares each answer with a
// model. A call may fail at any time. A write that failed is in doubt: the model applies it when an
// answer shows its effect. The test restarts a member that exits with an error, as a supervisor does.
//
// A fault ends when all members have served all data, with their first number of voters and no
// alarm. A member that was harmed while it ran must do so again after a restart, so that no harm
// remains for the next fault. A single member may stop or fail calls instead. It may also lose its
// last writes if only the end of its WAL was harmed.
//
// # Goroutines
//
// Each series runs in one goroutine. Series share only the table of outcomes.
package damage
