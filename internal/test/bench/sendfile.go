package main

import (
	"io"
	"net"
	"os"
)

// sendfileData is the file that runSendfile sends, in the folder of its process.
const sendfileData = "data"

// runSendfile is the process of the yardstick for reading streams: it only sends a file to its clients. It returns only
// if it fails.
func runSendfile(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go answer(c) // ends when the client closes c
	}
}

// answer sends the whole file for each byte from the client, as perf.RunSendfile expects.
func answer(c net.Conn) {
	defer c.Close()
	f, err := os.Open(sendfileData)
	for err == nil {
		_, err = c.Read(make([]byte, 1))
		if err == nil {
			_, err = io.Copy(c, f) // from a file to a TCP socket, this is sendfile
			f.Seek(0, io.SeekStart)
		}
	}
	f.Close()
}
