// Package render measures coordd render as a process of its own, with 10,000 keys and 100 changes a second.
//
//	go -C tests test ./bench/render -bench . -benchtime 1x
package render
