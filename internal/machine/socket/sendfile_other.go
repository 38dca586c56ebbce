//go:build !linux

package socket

import (
	"errors"
	"syscall"
)

// CanSendFile reports whether the system has SendFile.
const CanSendFile = false

// SendFile fails on this system.
func (*Conn) SendFile([]byte, syscall.Conn, int64, int) error { return errors.ErrUnsupported }
