package dev

import (
	"os"

	"golang.org/x/sys/unix"
)

// Keys returns the keys that the user presses at a terminal, without waiting for Enter, and a function that restores
// the terminal. The channel is nil if in is no terminal, or if the process runs in the background.
func Keys(in *os.File) (keys <-chan byte, restore func()) {
	fd := int(in.Fd())
	was, err := unix.IoctlGetTermios(fd, getTermios)
	if err != nil {
		return nil, func() {}
	}
	unbuffered := *was
	unbuffered.Lflag &^= unix.ICANON | unix.ECHO // Ctrl-C still sends its signal
	unbuffered.Cc[unix.VMIN], unbuffered.Cc[unix.VTIME] = 1, 0
	foreground, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
	if err != nil || foreground != unix.Getpgrp() || unix.IoctlSetTermios(fd, setTermios, &unbuffered) != nil {
		return nil, func() {}
	}
	pressed := make(chan byte)
	go func() { // ends with the input, or with the process
		for key := make([]byte, 1); ; pressed <- key[0] {
			if n, _ := in.Read(key); n == 0 {
				return
			}
		}
	}()
	return pressed, func() { unix.IoctlSetTermios(fd, setTermios, was) }
}
