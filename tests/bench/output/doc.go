// Package output measures the CPU time of commands that print large values or deep trees.
//
//	go -C tests test ./bench/output -bench . -benchtime 5x
package output
