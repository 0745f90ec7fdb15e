//go:build !linux

package backend

func addressLimit() (limit int64, ok bool) { return 0, false }
