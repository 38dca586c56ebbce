package definitions

import "bytes"

var byteOrderMark = []byte("\xef\xbb\xbf")

// StandardJSON converts the extended JSON that RabbitMQ accepts up to version 3.10 to standard JSON. The extensions are
// comments, trailing commas, strings in single quotes, and a byte order mark. Line numbers are preserved.
func StandardJSON(text []byte) []byte {
	text = bytes.TrimPrefix(text, byteOrderMark)
	out := make([]byte, 0, len(text))
	comma := -1 // index in out of the last comma, if only white space has followed it
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"' || c == '\'':
			comma = -1
			out = append(out, '"')
			for i++; i < len(text) && text[i] != c; i++ {
				switch {
				case text[i] == '\\' && i+1 < len(text):
					i++
					if text[i] != '\'' {
						out = append(out, '\\')
					}
				case text[i] == '"':
					out = append(out, '\\')
				}
				out = append(out, text[i])
			}
			out = append(out, '"')
		case bytes.HasPrefix(text[i:], []byte("//")):
			for i+1 < len(text) && text[i+1] != '\n' {
				i++
			}
		case bytes.HasPrefix(text[i:], []byte("/*")):
			end := bytes.Index(text[i+2:], []byte("*/"))
			if end < 0 {
				return append(out, text[i:]...)
			}
			out = append(out, bytes.Repeat([]byte("\n"), bytes.Count(text[i:i+2+end], []byte("\n")))...)
			i += end + 3
		default:
			switch c {
			case ' ', '\t', '\r', '\n':
			case ',':
				comma = len(out)
			case ']', '}':
				if comma >= 0 {
					out[comma] = ' '
				}
				comma = -1
			default:
				comma = -1
			}
			out = append(out, c)
		}
	}
	return out
}
