// Package pages reads the pages of a bbolt file without bbolt. It checks them, finds the free ones, reads ahead, and
// estimates the cost of removals. Its only write is [Walk.WriteFreelist].
//
// This package is not a supported API: programs should use client or embed.
//
// # Terms
//
// The rows are the contents of the bucket [RowBucket], which fills most of the file. All other buckets are tables. A
// bucket is a tree of branches and leaves. Each of these is a page, together with the overflow pages that follow it. A
// block is the unit in which the system reads a file.
//
// # Parts
//
//	layout.go  the types page, element and meta; no other file contains an offset
//	File       returns pages, after a check of their headers
//	node       checks the elements of one page
//	Cursor     reads the keys of a bucket, whatever has happened to its pages
//	Paths      checks the pages that a commit is going to change
//	Tree       finds leaves from the branches alone
//	Walk       checks pages in the order of keys, and records which are in use
//	Sweep      continues a walk: checks all leaves of the rows, in the order of the file
//	copycheck  proves that the copy of a sweep has the tables and branches that were checked
//	Survey     continues a walk: checks as few leaves as it needs to find the free pages
//	Leaves     checks the leaves that a survey has skipped
//	planner    asks the system for the blocks of many leaves at a time
//
// # Assumptions about bbolt
//
// bbolt promises none of these. TestVersionOfBbolt fails for another version, until someone has compared this list
// with the source, and has updated testedBolt in package backend. The names in parentheses are those of bbolt.
//
// The safety of the data depends on these:
//
//   - Pages have the layout in layout.go (internal/common).
//   - Pages 0 and 1 are meta pages. The valid one with the higher transaction counts (DB.meta). Transaction n writes
//     page n%2 (Meta.Write). In a snapshot, page 0 is always the newer one, but both describe the same contents
//     (Tx.WriteTo).
//   - A page is in use only if it belongs to a bucket or to the freelist of that meta page. bbolt reads no other page
//     once the readers of earlier commits have ended.
//   - A commit changes no page in use. It reads and frees only the pages on the paths to the changed keys, and after a
//     removal their neighbors (node.spill, node.rebalance).
//   - bbolt trusts a freelist in the file, also with NoFreelistSync. Without one, it reads all leaves when it opens the
//     file and after a failed commit (DB.loadFreelist, Tx.rollback).
//   - Before it rolls back a failed commit, bbolt logs the messages in rollback.go of package backend (Tx.Commit).
//   - The methods that the rule trap of internal/archtest lists as safe do not read the memory map.
//   - A freelist of any length may have its count in the first entry (Page.FreelistPageCount).
//   - DB.Info returns the address of a map of the whole file, which does not move during a read transaction. A write
//     transaction moves it only when it commits.
//   - The keys and values of a page follow its elements without a gap, and it has no more overflow pages than these
//     need, or one more in old files (WriteInodeToPage, node.spill). Otherwise [Paths] reports damage.
//   - Each key of a branch is the first key of its child, so no leaf below a branch is empty. bbolt finds a changed
//     child by that key, and with another key it would leave the freed page in the branch (node.spill, node.rebalance).
//     So the checks report such a page as damage, although it can be read ([Walk].OnWrongStart).
//   - All leaves of a bucket have the same depth. Otherwise a sweep or [Paths] reports damage.
//
// Only speed and estimates depend on these:
//
//   - A leaf that keeps one row, or less than about half a page, is merged with its left sibling. The first child of a
//     branch is merged with its right sibling (node.rebalance). The exact limit is half of Bucket.FillPercent.
//   - The system does not read ahead in the memory map (MADV_RANDOM in mmap).
//
// # Errors and goroutines
//
// bbolt checks only the meta pages, and panics on other damage. This package returns [ErrDamaged], also for a fault in
// the memory map. A function that "needs a fault trap" leaves that to its caller, which must run it under [TrapFaults].
// Reading ahead is advice: it changes no result, and leaves damage to the reader.
//
// There are no locks. Any goroutine may use a File, Leaves or a Fetcher. The other types belong to one goroutine. A
// sweep starts a goroutine that reads ahead, and waits for its end.
package pages
