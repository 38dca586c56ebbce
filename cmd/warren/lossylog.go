package main

import (
	"fmt"
	"io"
	"sync/atomic"
	"time"
)

// A lossyLog writes lines without ever waiting for its reader. A test often gives an ephemeral broker a pipe for the
// log, and does not read the pipe. A full pipe would then stop the broker, and keep it from ending.
type lossyLog struct {
	lines   chan *string // nil asks the writer to close flushed, and to end
	dropped atomic.Int64 // lines since the last notice
	flushed chan struct{}
}

const (
	lossyLogLines = 10_000          // that wait for the reader
	flushTimeout  = 2 * time.Second // for a reader that has stopped
)

func newLossyLog(to io.Writer) *lossyLog {
	l := &lossyLog{lines: make(chan *string, lossyLogLines), flushed: make(chan struct{})}
	go func() { // ends after flush, or with the process
		defer close(l.flushed)
		for line := <-l.lines; line != nil; line = <-l.lines {
			fmt.Fprintln(to, *line)
			if n := l.dropped.Swap(0); n > 0 {
				fmt.Fprintf(to, "warren: %d lines of the log were dropped, because it was read too slowly\n", n)
			}
		}
	}()
	return l
}

// print writes a line, or drops the line if too many lines wait. Any goroutine may call print.
func (l *lossyLog) print(line string) {
	select {
	case l.lines <- &line:
	default:
		l.dropped.Add(1)
	}
}

// flush waits until the lines are written, but at most for flushTimeout.
func (l *lossyLog) flush() {
	timeout := time.After(flushTimeout)
	select {
	case l.lines <- nil:
	case <-timeout:
		return
	}
	select {
	case <-l.flushed:
	case <-timeout:
	}
}
