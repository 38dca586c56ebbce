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
// at its end. Each part in between is matched at its first occurrence. A later occurrence cannot give a better result,
// so there is no backtracking.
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

func (p *pattern) matches(s []byte, left *stepBudget) bool {
	s, ok := cutPart(s, p.parts[0], left)
	if !ok || len(p.parts) == 1 {
		return ok && len(s) == 0
	}
	last := len(p.parts) - 1
	for _, part := range p.parts[1:last] {
		s, ok = findPart(s, part, left)
		if !ok {
			return false
		}
	}
	left.spend(p.lastSize)
	start := len(s)
	for range p.lastSize {
		_, size := utf8.DecodeLastRune(s[:start])
		start -= size
	}
	s, ok = cutPart(s[start:], p.parts[last], left)
	return ok && len(s) == 0
}

// cutPart returns the rest of s if it begins with part. A byte that is not UTF-8 counts as a character.
func cutPart(s, part []byte, left *stepBudget) (rest []byte, ok bool) {
	for _, c := range part {
		left.spend(1)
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

// needleMax is the most bytes that findPart searches for at once. For more, bytes.Index may take quadratic time.
const needleMax = 32

// findPart returns the rest of s after the first occurrence of part.
func findPart(s, part []byte, left *stepBudget) (rest []byte, ok bool) {
	skipped := 0
	for skipped < len(part) && part[skipped] == anyOne { // %_ is the same as _%
		skipped++
	}
	s, ok = cutPart(s, part[:skipped], left)
	part = part[skipped:]
	if !ok || len(part) == 0 {
		return s, ok
	}
	needle, _, _ := bytes.Cut(part[:min(len(part), needleMax)], []byte{anyOne})
	for !left.empty() {
		// A search ends where the budget does.
		searched := s[:min(len(s), (int(*left)+1)*bytesPerStep)]
		at := bytes.Index(searched, needle)
		if at < 0 {
			left.spendOn(searched)
			break
		}
		left.spendOn(s[:at])
		rest, ok = cutPart(s[at:], part, left)
		if ok {
			return rest, true
		}
		s = s[at+1:]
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
	b = appendQuoted(b, string(s), "'")
	if escapes {
		b = append(b, " ESCAPE '!'"...)
	}
	return b
}
