//go:build !linux || race

package socket

import "syscall"

// Other systems have no stable numbers for system calls, and the race detector must see a call to know which memory it
// uses and which goroutines it orders.

func rawRead(fd int, p []byte) (int, error)  { return syscall.Read(fd, p) }
func rawWrite(fd int, p []byte) (int, error) { return syscall.Write(fd, p) }
