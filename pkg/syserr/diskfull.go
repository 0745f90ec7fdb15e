package syserr

// This file recognizes the errors of a full disk, which many parts can report.

import (
	"errors"
	"syscall"
)

// IsFullDisk reports whether err means that a disk or a quota of the system is full.
func IsFullDisk(err error) bool { return Is(err, syscall.ENOSPC) || Is(err, syscall.EDQUOT) }

// AdviseFullDisk marks the error of a full disk, if the text around it says what to do.
func AdviseFullDisk(err error) error { return advised{err} }

// HasFullDiskAdvice reports whether err has the mark of [AdviseFullDisk], or that of package vfs.
func HasFullDiskAdvice(err error) bool { return errors.As(err, new(interface{ AdvisesRoom() })) }

type advised struct{ error }

func (e advised) Unwrap() error { return e.error }
func (advised) AdvisesRoom()    {}
