// Package erlang parses Erlang terms in text form: the files rabbitmq.config and advanced.config, for internal/config,
// and single values, for internal/config/secret. It does not evaluate anything: function calls and variables are
// errors, reported with their line.
package erlang

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A Term is a parsed Erlang value.
type Term struct {
	Kind  Kind
	Text  string // of an Atom, String, Binary, Integer or Float
	Items []Term // of a Tuple or List; of a Map, keys and values alternate
	Line  int    // first line of the term, from 1
}

// A Kind is the type of a Term.
type Kind uint8

// The kinds, with Erlang's notation.
const (
	Atom    Kind = iota // text, or 'text'
	String              // "text", a list of characters
	Binary              // <<"text">>
	Integer             // 123, 16#7b or ${
	Float               // 0.4
	Tuple               // {a, b}
	List                // [a, b]
	Map                 // #{a => b}
)

const maxDepth = 100

// Parse parses exactly one term.
func Parse(text string) (Term, error) {
	p := parser{text: text, line: 1}
	t, err := p.term(0)
	if err == nil && p.peek() != 0 {
		err = p.fault("nothing is expected after the term")
	}
	return t, err
}

// ParseFile parses the contents of a file: one term and a full stop.
func ParseFile(text string) (Term, error) {
	p := parser{text: strings.TrimPrefix(text, "\ufeff"), line: 1}
	t, err := p.term(0)
	if err == nil && !p.take(".") {
		err = p.fault("a full stop is expected after the term")
	}
	if err == nil && p.peek() != 0 {
		err = p.fault("one term is expected, and there is more")
	}
	return t, err
}

// A parser holds the position in the text.
type parser struct {
	text string
	at   int
	line int
}

// An Error is a syntax error.
type Error struct {
	Line int
	Text string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Text) }

func (p *parser) fault(text string) error { return &Error{p.line, text} }

// peek skips white space and comments, and returns the next octet, 0 at the end.
func (p *parser) peek() byte {
	for p.at < len(p.text) {
		switch c := p.text[p.at]; {
		case c == '\n':
			p.line++
		case c == '%':
			if n := strings.IndexByte(p.text[p.at:], '\n'); n >= 0 {
				p.at += n
			} else {
				p.at = len(p.text)
			}
			continue
		case c > ' ' || c == 0:
			return c
		}
		p.at++
	}
	return 0
}

// take consumes sign if it comes next, and reports whether it did.
func (p *parser) take(sign string) bool {
	p.peek()
	if !strings.HasPrefix(p.text[p.at:], sign) {
		return false
	}
	p.at += len(sign)
	return true
}

func (p *parser) term(depth int) (Term, error) {
	if depth > maxDepth {
		return Term{}, p.fault("the term is too deep")
	}
	c := p.peek()
	t := Term{Line: p.line}
	var err error
	switch {
	case p.take("<<"):
		t.Kind = Binary
		t.Text, err = p.binary()
	case p.take("{"):
		t.Kind = Tuple
		t.Items, err = p.items("}", ",", depth)
	case p.take("["):
		t.Kind = List
		t.Items, err = p.items("]", ",", depth)
	case p.take("#{"):
		t.Kind = Map
		t.Items, err = p.items("}", "=>", depth)
	case c == '"':
		t.Kind = String
		for err == nil && p.peek() == '"' { // adjacent strings are concatenated
			var more string
			more, err = p.quoted('"')
			t.Text += more
		}
	case c == '\'':
		t.Text, err = p.quoted('\'')
	case c >= 'a' && c <= 'z':
		t.Text = p.word()
		if next := p.peek(); next == '(' || next == ':' {
			err = p.fault("functions are not called: " + t.Text)
		}
	case c == '$' || c == '-' || c == '+' || c >= '0' && c <= '9':
		t.Kind, t.Text, err = p.number()
	case c == 0:
		err = p.fault("a term is expected")
	default:
		r, _ := utf8.DecodeRuneInString(p.text[p.at:])
		err = p.fault(fmt.Sprintf("a term does not begin with %q", r))
	}
	return t, err
}

// items parses the terms up to the closing bracket end. between is => for a map, in which every second separator is a
// comma.
func (p *parser) items(end, between string, depth int) ([]Term, error) {
	var out []Term
	if p.take(end) {
		return nil, nil
	}
	for {
		t, err := p.term(depth + 1)
		if err != nil {
			return nil, err
		}
		out = append(out, t)
		sign := between
		if len(out)%2 == 0 {
			sign = ","
		}
		switch {
		case p.take(sign):
		case (between == "," || sign == ",") && p.take(end):
			return out, nil
		default:
			return nil, p.fault(fmt.Sprintf("%s or %s is expected", sign, end))
		}
	}
}

// word reads the letters of an atom.
func (p *parser) word() string {
	start := p.at
	for p.at < len(p.text) {
		c := p.text[p.at]
		if c != '_' && c != '@' && (c < '0' || c > '9') && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') {
			break
		}
		p.at++
	}
	return p.text[start:p.at]
}

// number reads a number, or a character such as $a.
func (p *parser) number() (Kind, string, error) {
	if p.take("$") {
		if p.at == len(p.text) {
			return Integer, "", p.fault("a character is expected")
		}
		r, err := p.character()
		return Integer, strconv.Itoa(int(r)), err
	}
	sign := ""
	if p.take("-") {
		sign = "-"
	} else {
		p.take("+")
	}
	p.peek()
	digits := strings.ReplaceAll(p.word(), "_", "")
	rest := p.text[p.at:]
	if len(rest) > 1 && rest[0] == '.' && rest[1] >= '0' && rest[1] <= '9' {
		p.at++
		digits += "." + p.word()
		if last := digits[len(digits)-1]; (last == 'e' || last == 'E') && (p.take("-") || p.take("+")) {
			digits += p.text[p.at-1:p.at] + p.word()
		}
		if _, err := strconv.ParseFloat(digits, 64); err != nil {
			return Float, "", p.fault(digits + " is not a number")
		}
		return Float, sign + digits, nil
	}
	base := 10
	if strings.HasPrefix(rest, "#") {
		base, _ = strconv.Atoi(digits)
		p.at++
		digits = p.word()
	}
	n := new(big.Int)
	if base < 2 || base > 36 || len(digits) > 1000 {
		return Integer, "", p.fault("the number has no such base, or is too long")
	}
	if _, ok := n.SetString(digits, base); !ok {
		return Integer, "", p.fault(digits + " is not a number")
	}
	if sign != "" {
		n.Neg(n)
	}
	return Integer, n.String(), nil
}

// binary reads the parts of a binary, strings and octets, after the opening brackets.
func (p *parser) binary() (string, error) {
	var out strings.Builder
	for first := true; !p.take(">>"); first = false {
		if !first && !p.take(",") {
			return "", p.fault(", or >> is expected")
		}
		switch c := p.peek(); {
		case c == '"':
			text, err := p.quoted('"')
			if err != nil {
				return "", err
			}
			out.WriteString(text)
			if p.take("/") && !p.take("utf8") {
				return "", p.fault("of the types of binaries only utf8 is known")
			}
		default:
			kind, text, err := p.number()
			n, e := strconv.ParseUint(text, 10, 8)
			if err != nil || e != nil || kind != Integer {
				return "", p.fault("text or an octet is expected")
			}
			out.WriteByte(byte(n))
		}
	}
	return out.String(), nil
}

// quoted reads text between two quotes of the given kind. The first quote comes next.
func (p *parser) quoted(sign byte) (string, error) {
	start := p.line
	p.at++
	var out strings.Builder
	for p.at < len(p.text) {
		switch p.text[p.at] {
		case sign:
			p.at++
			return out.String(), nil
		case '\\':
			r, err := p.character()
			if err != nil {
				return "", err
			}
			out.WriteRune(r)
		case '\n':
			p.line++
			fallthrough
		default:
			out.WriteByte(p.text[p.at])
			p.at++
		}
	}
	p.line = start
	return "", p.fault("the text has no end")
}

// escapes maps letters after a \ to characters. Other letters stand for themselves.
var escapes = map[rune]rune{
	'b': '\b', 'd': 127, 'e': 27, 'f': '\f', 'n': '\n', 'r': '\r', 's': ' ', 't': '\t', 'v': '\v',
}

var errEscape = errors.New("no such character")

// character reads a character or an escape sequence. The text must not be at its end.
func (p *parser) character() (rune, error) {
	r, size := utf8.DecodeRuneInString(p.text[p.at:])
	p.at += size
	if r != '\\' {
		return r, nil
	}
	rest := p.text[p.at:]
	n, size, err := int64(0), 0, errEscape
	switch {
	case rest == "":
	case strings.HasPrefix(rest, "x{"):
		size = strings.IndexByte(rest, '}') + 1
		if size > 0 {
			n, err = strconv.ParseInt(rest[2:size-1], 16, 32)
		}
	case rest[0] == 'x' && len(rest) > 2:
		size = 3
		n, err = strconv.ParseInt(rest[1:3], 16, 32)
	case rest[0] == '^' && len(rest) > 1:
		n, size, err = int64(rest[1]&31), 2, nil
	case rest[0] >= '0' && rest[0] <= '7':
		for size < 3 && size < len(rest) && rest[size] >= '0' && rest[size] <= '7' {
			size++
		}
		n, err = strconv.ParseInt(rest[:size], 8, 32)
	default:
		r, size = utf8.DecodeRuneInString(rest)
		if r == '\n' {
			p.line++
		}
		if e, ok := escapes[r]; ok {
			r = e
		}
		n, err = int64(r), nil
	}
	if err != nil || !utf8.ValidRune(rune(n)) && rune(n) != utf8.RuneError {
		return 0, p.fault("there is no such character")
	}
	p.at += size
	return rune(n), nil
}
