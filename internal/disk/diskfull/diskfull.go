// Package diskfull recognizes the errors of a full disk, which many parts can report.
package diskfull

import (
	"errors"
	"syscall"

	"github.com/coordd/coordd/internal/base/syserr"
)

// Is reports whether err means that a disk or a quota of the system is full.
func Is(err error) bool { return syserr.Is(err, syscall.ENOSPC) || syserr.Is(err, syscall.EDQUOT) }

// Advised marks the error of a full disk, if the text around it says what to do.
func Advised(err error) error { return advised{err} }

// HasAdvice reports whether err has the mark of [Advised], or that of package vfs, which cannot import this one.
func HasAdvice(err error) bool { return errors.As(err, new(interface{ AdvisesRoom() })) }

type advised struct{ error }

func (e advised) Unwrap() error { return e.error }
func (advised) AdvisesRoom()    {}
