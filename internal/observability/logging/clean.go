package logging

import "strings"

// maxClean is the maximum length of logged text from a client, in bytes.
const maxClean = 1 << 10

// Clean prepares text from a client for the log. It removes line breaks, so that clients cannot forge log lines, and
// shortens the text.
func Clean(s string) string {
	if len(s) > maxClean {
		s = s[:maxClean] + "..."
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' || r == 0x7f || r == '\u2028' || r == '\u2029' {
			return '?'
		}
		return r
	}, s)
}
