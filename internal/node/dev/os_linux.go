package dev

import "syscall"

const getTermios, setTermios = syscall.TCGETS, syscall.TCSETS

// endsWithParent makes a node stop if warren dev is killed.
func endsWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }
