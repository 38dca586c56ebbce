package logging

import (
	"log"
	"log/slog"
	"strconv"
	"strings"
	"unicode"
)

// The most bytes that the log has of a text.
const (
	maxClean   = 1 << 10  // a name within a message
	maxValue   = 4 << 10  // the value of an attribute
	maxMessage = 32 << 10 // a whole message
)

// Clean prepares text from a client that becomes part of a message. It removes line breaks, so that clients cannot
// forge log lines, and shortens the text. The value of an attribute needs no preparation.
func Clean(s string) string {
	return strings.Map(func(r rune) rune {
		if isControl(r) {
			return '?'
		}
		return r
	}, shorten(s, maxClean))
}

// isControl reports whether r may end a line, or mean something to a terminal.
func isControl(r rune) bool { return unicode.IsControl(r) || r == '\u2028' || r == '\u2029' }

// shorten cuts s after most bytes, and marks the cut.
func shorten(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "..."
}

// Redact removes the quoted input from the text of an error. Input from before the login is never logged: a client with
// a wrong setting may have its password anywhere. So an error quotes such input only with %q, as Go's libraries do, or
// as an Erlang binary in << and >>. The client itself may get the whole text.
func Redact(text string) string {
	var b strings.Builder
	for {
		at := strings.IndexAny(text, `"<`)
		if at < 0 {
			return b.String() + text
		}
		b.WriteString(text[:at])
		text = text[at:]
		switch quoted, err := strconv.QuotedPrefix(text); {
		case err == nil:
			b.WriteString(`"..."`)
			text = text[len(quoted):]
		case text[0] == '"': // the quotation was cut
			return b.String() + `"..."`
		case !strings.HasPrefix(text, "<<"):
			b.WriteByte('<')
			text = text[1:]
		case strings.Contains(text, ">>"): // the input may have >> too
			b.WriteString("<<...>>")
			text = text[strings.LastIndex(text, ">>")+len(">>"):]
		default:
			return b.String() + "<<...>>"
		}
	}
}

// ForHTTP returns the ErrorLog of an http.Server, whose lines quote TLS handshakes.
func ForHTTP(to *slog.Logger) *log.Logger { return log.New(redactor{to}, "", 0) }

type redactor struct{ to *slog.Logger }

func (r redactor) Write(line []byte) (int, error) {
	r.to.Debug(Redact(strings.TrimSuffix(string(line), "\n")))
	return len(line), nil
}
