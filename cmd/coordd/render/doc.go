// Package render keeps files equal to templates over the keys below a prefix. It does the work of coordd render.
//
// This package is not a supported API: programs should use client or embed.
//
// # An update
//
// An update has five steps. If one of the first three fails, no file changes.
//
//  1. All templates are executed in memory, over the keys of one revision (template.go).
//  2. Each result that differs from its file is written to a hidden file beside it, the candidate (file.go).
//  3. The check command tests the candidates, or a copy of a directory that contains them (copy.go).
//  4. The candidates are renamed. Each rename is atomic, but a reader can see a moment between two of them.
//  5. The reload command runs (command.go).
//
// # A reload that is due
//
// Equal files do not show whether the service has loaded them. So a marker file exists beside the first destination from
// step 4 until a reload succeeds, and a later process repeats a reload that has failed or was interrupted.
//
// # Goroutines
//
// The caller's goroutine does all updates, one at a time. Package cache follows the keys meanwhile, and keeps no
// history, so a slow command costs no memory. One more goroutine probes the cluster, because a watch is silent during
// an outage (package probe). Renderer.reporting serializes the reports of the two.
package render
