package selector

import (
	"bytes"
	"strings"
	"unicode/utf8"
)

const (
	noEscape rune = -1
	// anyOne stands for _ in a pattern's parts. A selector is UTF-8, which never has this byte.
	anyOne = 0xFF
)

// A pattern is the right side of LIKE, cut at each %. The first part must match at the start of a string and the last
// at its end. Each of the others is taken at its first occurrence: a later one cannot do better, so nothing is retried.
type pattern struct {
	parts    [][]byte
	lastSize int // of the last part, in characters
}

// newPattern reads a pattern. As in ActiveMQ, the escape character is special only before %, _ and itself.
func newPattern(s string, escape rune) *pattern {
	p := &pattern{parts: [][]byte{nil}}
	runes := []rune(s)
	for i := 0; i < len(runes); i++ {
		part := &p.parts[len(p.parts)-1]
		switch r := runes[i]; {
		case r == escape && i+1 < len(runes) && strings.ContainsRune("%_"+string(escape), runes[i+1]):
			i++
			*part = utf8.AppendRune(*part, runes[i])
		case r == '_':
			*part = append(*part, anyOne)
		case r != '%':
			*part = utf8.AppendRune(*part, r)
		case len(*part) > 0 || len(p.parts) == 1:
			p.parts = append(p.parts, nil)
		}
	}
	p.lastSize = utf8.RuneCount(p.parts[len(p.parts)-1])
	return p
}

func (p *pattern) matches(s []byte) bool {
	s, ok := cutPart(s, p.parts[0])
	if !ok || len(p.parts) == 1 {
		return ok && len(s) == 0
	}
	last := len(p.parts) - 1
	for _, part := range p.parts[1:last] {
		if s, ok = findPart(s, part); !ok {
			return false
		}
	}
	start := len(s)
	for range p.lastSize {
		_, size := utf8.DecodeLastRune(s[:start])
		start -= size
	}
	s, ok = cutPart(s[start:], p.parts[last])
	return ok && len(s) == 0
}

// cutPart returns the rest of s if it begins with part. A byte that is not UTF-8 counts as a character.
func cutPart(s, part []byte) (rest []byte, ok bool) {
	for _, c := range part {
		size := 1
		switch {
		case len(s) == 0:
			return nil, false
		case c == anyOne:
			_, size = utf8.DecodeRune(s)
		case c != s[0]:
			return nil, false
		}
		s = s[size:]
	}
	return s, true
}

// findPart returns the rest of s after the first occurrence of part.
func findPart(s, part []byte) (rest []byte, ok bool) {
	if bytes.IndexByte(part, anyOne) < 0 {
		_, rest, ok = bytes.Cut(s, part)
		return rest, ok
	}
	for len(s) >= len(part) {
		if rest, ok = cutPart(s, part); ok {
			return rest, true
		}
		_, size := utf8.DecodeRune(s)
		s = s[size:]
	}
	return nil, false
}

// appendText appends the pattern as a string, with an ESCAPE clause only if it needs one.
func (p *pattern) appendText(b []byte) []byte {
	escapes := bytes.ContainsAny(bytes.Join(p.parts, nil), "%_")
	var s []byte
	for i, part := range p.parts {
		if i > 0 {
			s = append(s, '%')
		}
		for _, c := range part {
			switch {
			case c == anyOne:
				c = '_'
			case escapes && (c == '%' || c == '_' || c == '!'):
				s = append(s, '!')
			}
			s = append(s, c)
		}
	}
	if b = appendQuoted(b, string(s), "'"); escapes {
		b = append(b, " ESCAPE '!'"...)
	}
	return b
}
