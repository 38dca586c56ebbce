package mqctl

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// A progress displays the progress of a long operation on a terminal. Without a terminal it prints nothing.
type progress struct {
	w    io.Writer // nil: no terminal
	what string

	mu    sync.Mutex // guards the fields below
	total int64
	done  int64
	drawn time.Time
}

// clearLine erases the terminal's current line and returns to its start.
const clearLine = "\r\x1b[K"

const drawEvery = 100 * time.Millisecond

// progress starts the display of an operation with the given number of steps, 0 if it is unknown.
func (c *call) progress(what string, total int64) *progress {
	p := &progress{what: what, total: total}
	if isTerminal(c.err) && !c.quiet {
		p.w = c.err
	}
	return p
}

// add counts completed steps.
func (p *progress) add(n int64) { p.grow(0, n) }

// grow is like add, and also adds to the total.
func (p *progress) grow(total, done int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total, p.done = p.total+total, p.done+done
	if p.w != nil && time.Since(p.drawn) >= drawEvery {
		p.drawn = time.Now()
		io.WriteString(p.w, clearLine+bar(p.what, p.done, p.total))
	}
}

// bar returns a line that shows the progress.
func bar(what string, done, total int64) string {
	if total <= 0 {
		return fmt.Sprintf("%s: %d", what, done)
	}
	const width = 30
	full := int(width * min(done, total) / total)
	return fmt.Sprintf("[%s%s] %3d%% %s",
		strings.Repeat("#", full), strings.Repeat(".", width-full), 100*min(done, total)/total, what)
}

// end erases the line.
func (p *progress) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.w != nil && !p.drawn.IsZero() {
		io.WriteString(p.w, clearLine)
		p.drawn = time.Time{}
	}
}

// reading counts the bytes that are read from r.
func (p *progress) reading(r io.Reader) io.Reader { return io.TeeReader(r, counter{p}) }

type counter struct{ p *progress }

func (c counter) Write(b []byte) (int, error) {
	c.p.add(int64(len(b)))
	return len(b), nil
}
