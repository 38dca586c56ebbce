//go:build !linux

package dev

import "syscall"

const getTermios, setTermios = syscall.TIOCGETA, syscall.TIOCSETA

// endsWithParent has no effect: only Linux signals a process when its parent dies.
func endsWithParent() *syscall.SysProcAttr { return nil }
