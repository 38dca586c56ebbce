package mqctl

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"
	"unicode"

	"golang.org/x/term"
)

// isTerminal reports whether w is a terminal.
func isTerminal(w any) bool {
	if o, ok := w.(*output); ok {
		w = o.Writer
	}
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// isControl reports whether r can command a terminal, break a line, or change the direction of text.
func isControl(r rune) bool {
	return unicode.IsControl(r) || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// escaped writes the control characters of s as octal escapes. Names, keys and ids come from clients, and could
// otherwise forge columns and rows, or send commands to the terminal.
func escaped(s string) string {
	return replaceControls(s, func(w io.Writer, r rune) {
		for _, octet := range []byte(string(r)) {
			fmt.Fprintf(w, `\%03o`, octet)
		}
	})
}

// replaceControls returns s with the output of write in place of each control character.
func replaceControls(s string, write func(io.Writer, rune)) string {
	if !strings.ContainsFunc(s, isControl) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if isControl(r) {
			write(&b, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// readSecret reads a line. On a terminal the input is not displayed.
func readSecret(in io.Reader) (string, error) {
	if f, ok := in.(*os.File); ok && isTerminal(f) {
		secret, err := term.ReadPassword(int(f.Fd()))
		return string(secret), err
	}
	var line []byte
	for b := make([]byte, 1); ; { // byte by byte, to leave the rest of the input for the next reader
		n, err := in.Read(b)
		if n == 1 && b[0] != '\n' {
			line = append(line, b[0])
		} else if n == 1 {
			err = io.EOF
		}
		if err != nil {
			if errors.Is(err, io.EOF) && (n == 1 || len(line) > 0) {
				err = nil
			}
			return strings.TrimRight(string(line), "\r"), err
		}
	}
}

// pause waits for some milliseconds, or until the call is cancelled.
func (c *call) pause(milliseconds int) error {
	if milliseconds <= 0 {
		return nil
	}
	c.out.flush()
	select {
	case <-time.After(time.Duration(milliseconds) * time.Millisecond):
		return nil
	case <-c.Done():
		return c.Err()
	}
}
