// Package run measures the CPU time of an idle coordd run, with its supervisor.
//
//	go -C tests test ./bench/run -bench . -benchtime 1x
package run
