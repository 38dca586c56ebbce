package oauth

import (
	"net/url"
	"strings"
)

// A glob is a part of a scope: a sequence of bytes and wildcards.
type glob []int16

// The elements of a glob that are not bytes.
const (
	anyText  = -1
	theVhost = -2
)

// parseGlob parses a part of a scope, in which * is a wildcard and the rest is percent-encoded. If token is not nil,
// {vhost} stands for the vhost and {NAME} for the token's claim of that name, which is taken literally.
func parseGlob(text string, token claims) (g glob, ok bool) {
	literal := func(s string) {
		for i := range len(s) {
			g = append(g, int16(s[i]))
		}
	}
	for text != "" {
		name, rest, closed := strings.Cut(text[1:], "}")
		switch {
		case text[0] == '*':
			g, text = append(g, anyText), text[1:]
		case text[0] == '{' && closed && token != nil:
			if value, isText := token[name].(string); name == "vhost" {
				g = append(g, theVhost)
			} else if isText {
				literal(value)
			} else {
				literal(name) // as in RabbitMQ
			}
			text = rest
		case text[0] == '%':
			decoded, err := url.PathUnescape(text[:min(3, len(text))])
			if err != nil {
				return nil, false
			}
			literal(decoded)
			text = text[3:]
		default:
			literal(text[:1])
			text = text[1:]
		}
	}
	return g, true
}

// match reports whether g fits the whole of text. After a mismatch only the last wildcard takes more, so the time is at
// most the product of the lengths.
func (g glob) match(text, vhost string) bool {
	at, star, taken := 0, -1, 0 // the position in text; that of the last wildcard in g, and the end of its text
	for i := 0; i < len(g) || at < len(text); i++ {
		switch {
		case i == len(g)-1 && g[i] == anyText:
			return true
		case i < len(g) && g[i] == anyText:
			star, taken = i, at
		case i < len(g) && g[i] == theVhost && strings.HasPrefix(text[at:], vhost):
			at += len(vhost)
		case i < len(g) && at < len(text) && g[i] == int16(text[at]):
			at++
		case star >= 0 && taken < len(text):
			taken++
			i, at = star, taken
		default:
			return false
		}
	}
	return true
}

// escape returns name as a part of a scope that fits only that name.
var escape = strings.NewReplacer("%", "%25", "/", "%2F", "*", "%2A", " ", "%20", "{", "%7B").Replace
