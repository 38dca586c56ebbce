package selector

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// spaces are the characters that separate tokens, as in Java.
const spaces = " \t\n\r\f"

var (
	keywords = []string{"AND", "BETWEEN", "ESCAPE", "FALSE", "IN", "IS", "LIKE", "NOT", "NULL", "OR", "TRUE"}
	symbols  = []string{"<>", "<=", ">=", "<", ">", "=", "+", "-", "*", "/", "%", "(", ")", ","}

	// hints has the advice for habits from other languages.
	hints = []struct{ start, advice string }{
		{"==", "write = for equality"},
		{"!=", "write <> for inequality"},
		{"&&", "write AND"},
		{"||", "write OR"},
		{"/*", "a selector has no comments"},
		{".", quoteAdvice},
		{":", quoteAdvice},
		{"[", quoteAdvice},
		{"`", quoteAdvice},
	}
)

const quoteAdvice = `a name with other characters than letters, digits, _ and $ needs double quotes, as in "my-key"`

type tokenKind uint8

const (
	tokenEnd  tokenKind = iota // of the text, or of a part
	tokenWord                  // a keyword, in capitals, or a symbol
	tokenName
	tokenString
	tokenNumber // as it is written
)

type token struct {
	kind tokenKind
	text string // without quotes
	at   int
}

// A scanner cuts SQL into tokens.
type scanner struct {
	text    string
	end     int // of token
	token   token
	dialect dialect
}

// next moves on by one token, and returns the previous token.
func (s *scanner) next() token {
	last := s.token
	rest := strings.TrimLeft(s.text[s.end:], spaces)
	at := len(s.text) - len(rest)
	scan := scan
	if s.dialect >= linkSQL {
		scan = scanSQL
	}
	kind, text, size := scan(at, rest)
	s.token, s.end = token{kind, text, at}, at+size
	return last
}

// scan returns the first token of rest, and its size in bytes.
func scan(at int, rest string) (kind tokenKind, text string, size int) {
	switch {
	case rest == "":
		return tokenEnd, "", 0
	case strings.HasPrefix(rest, partSeparator) && dialectOf(rest[len(partSeparator):]) != jms:
		return tokenEnd, "", len(partSeparator)
	case rest[0] == '\'':
		text, size = unquote(at, rest)
		return tokenString, text, size
	case rest[0] == '"':
		text, size = unquote(at, rest)
		if isPlainName(text) {
			refuse(at, `a string has single quotes; double quotes are only for names that need them, such as "my-key"`)
		}
		return tokenName, text, size
	case isDigit(rest[0]), rest[0] == '.' && len(rest) > 1 && isDigit(rest[1]):
		size = numberSize(rest)
		return tokenNumber, rest[:size], size
	}
	size = nameSize(rest)
	if size > 0 {
		if word := keyword(rest[:size]); word != "" {
			return tokenWord, word, size
		}
		return tokenName, rest[:size], size
	}
	for _, h := range hints {
		if strings.HasPrefix(rest, h.start) {
			refuse(at, "%s", h.advice)
		}
	}
	i := slices.IndexFunc(symbols, func(s string) bool { return strings.HasPrefix(rest, s) })
	if i < 0 {
		r, _ := utf8.DecodeRuneInString(rest)
		refuse(at, "the character %+q has no meaning here", r)
	}
	return tokenWord, symbols[i], len(symbols[i])
}

// unquote reads from the quote at the start of rest to the closing quote. A doubled quote stands for itself.
func unquote(at int, rest string) (text string, size int) {
	quote := rest[:1]
	for size = 1; ; size++ {
		i := strings.Index(rest[size:], quote)
		if i < 0 {
			refuse(at, "the closing quote is missing")
		}
		size += i + 1
		if !strings.HasPrefix(rest[size:], quote) {
			return strings.ReplaceAll(rest[1:size-1], quote+quote, quote), size
		}
	}
}

func nameSize(s string) int {
	for i, r := range s {
		if !(unicode.IsLetter(r) || r == '_' || r == '$' || i > 0 && (unicode.IsDigit(r) || unicode.IsMark(r))) {
			return i
		}
	}
	return len(s)
}

// keyword returns the keyword that s spells, or "".
func keyword(s string) string { return findWord(keywords, s) }

// findWord returns the word that s spells in any case, or "". The lengths are compared because Unicode folds some other
// letters to ASCII.
func findWord(words []string, s string) string {
	for _, k := range words {
		if len(k) == len(s) && strings.EqualFold(k, s) {
			return k
		}
	}
	return ""
}

// isPlainName reports whether a name can be written without quotes.
func isPlainName(s string) bool { return s != "" && nameSize(s) == len(s) && keyword(s) == "" }

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// numberSize returns the length of the number at the start of s. A keyword may follow without a space.
func numberSize(s string) int {
	i := 0
	skip := func(set string, most int) bool {
		start := i
		for i < len(s) && i-start < most && strings.IndexByte(set, s[i]) >= 0 {
			i++
		}
		return i > start
	}
	const digits = "0123456789"
	if isHex(s) {
		i = 2
		skip(digits+"abcdefABCDEF", len(s))
	} else {
		skip(digits+".", len(s))
		if skip("eE", 1) {
			skip("+-", 1)
			skip(digits, len(s))
		}
	}
	if keyword(s[i:i+nameSize(s[i:])]) == "" {
		i += nameSize(s[i:]) // a suffix, or an error that parseNumber reports
	}
	return i
}

func isHex(s string) bool { return strings.HasPrefix(s, "0x") || strings.HasPrefix(s, "0X") }

// parseNumber reads a number as Java writes it. sign is "-" or "": the smallest integer is in range only with its sign.
func parseNumber(at int, sign, s string) value {
	var v value
	var err error
	switch last := s[len(s)-1] | 0x20; {
	case strings.ContainsAny(s, "_oObB") && !isHex(s), strings.Contains(s, "_"):
		err = strconv.ErrSyntax // Go's notations
	case isHex(s) || !strings.ContainsAny(s, ".eEfFdD"):
		if last == 'l' {
			s = s[:len(s)-1]
		}
		v.kind = integer
		v.n, err = strconv.ParseInt(sign+s, 0, 64)
	default:
		bits := 64
		if last == 'f' {
			bits = 32
		}
		if last == 'f' || last == 'd' {
			s = s[:len(s)-1]
		}
		var f float64
		f, err = strconv.ParseFloat(sign+s, bits)
		v = floatValue(f)
	}
	switch {
	case errors.Is(err, strconv.ErrRange):
		refuse(at, "the number is too large")
	case err != nil && s[0] == '0' && strings.Trim(s, "0123456789") == "":
		refuse(at, "a whole number that begins with 0 is octal, and has no digits 8 and 9")
	case err != nil:
		refuse(at, "this is not a number")
	}
	return v
}
