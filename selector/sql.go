package selector

import (
	"encoding/hex"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// This file has what is particular to the dialect of SQL filters.
//
// Spec: OASIS AMQP Filter Expressions 1.0, section 6, as far as RabbitMQ 4.2 implements it.

// reserved are the words that the specification keeps for functions and constants, so they are no plain names.
var reserved = []string{"DATE", "EXISTS", "INF", "LEFT", "LOWER", "NAN", "RIGHT", "SUBSTRING", "UPPER", "UTC"}

// reservedWord returns the reserved word that s spells, or "".
func reservedWord(s string) string { return findWord(reserved, s) }

// scanSQL is scan for an SQL filter. A name keeps its section and its brackets.
func scanSQL(at int, rest string) (kind tokenKind, text string, size int) {
	size = nameSize(rest)
	switch {
	case strings.HasPrefix(rest, `"`):
		text, size = unquote(at, rest)
		return tokenString, text, size
	case isHex(rest):
		size = numberSize(rest)
		b, err := hex.DecodeString(rest[2:size])
		if err != nil || len(b) == 0 {
			refuse(at, "a binary constant has pairs of hexadecimal digits")
		}
		return tokenString, string(b), size
	case strings.HasPrefix(rest, "!="):
		return tokenWord, "<>", 2
	case strings.HasPrefix(rest, "["):
		size = bracketsSize(at, rest)
	case size > 0 && strings.HasPrefix(rest[size:], ".["):
		size += 1 + bracketsSize(at, rest[size+1:])
	case size > 0 && strings.HasPrefix(rest[size:], ".") && keyword(rest[:size]) == "":
		size += 1 + nameSize(rest[size+1:])
	case reservedWord(rest[:size]) != "":
		return tokenWord, reservedWord(rest[:size]), size
	case rest != "" && strings.Contains(".:`", rest[:1]) && (len(rest) == 1 || !isDigit(rest[1])):
		refuse(at, "a name with other characters than letters, digits and _ needs brackets, as in [my-key]")
	default:
		return scan(at, rest)
	}
	return tokenName, rest[:size], size
}

// bracketsSize returns the length of the name in brackets at the start of s. A doubled bracket stands for itself.
func bracketsSize(at int, s string) int {
	for i := 1; i < len(s); i++ {
		switch c := s[i]; {
		case c != '[' && c != ']':
		case i+1 < len(s) && s[i+1] == c:
			i++
		case c == ']':
			return i + 1
		default:
			refuse(at, "a bracket within a name must be doubled")
		}
	}
	refuse(at, "the closing bracket is missing")
	return 0
}

var (
	doubleBrackets = strings.NewReplacer("[", "[[", "]", "]]")
	singleBrackets = strings.NewReplacer("[[", "[", "]]", "]")
)

// newSQLName returns the node for a name as it is written.
func newSQLName(at int, written string) *node {
	section, name, qualified := strings.Cut(written, ".")
	if !qualified || written[0] == '[' {
		section, name = "a", written
	}
	if strings.HasPrefix(name, "[") {
		name = singleBrackets.Replace(name[1 : len(name)-1])
	}
	n := newName(at, name)
	n.dialect, n.property, n.linkField = linkSQL, 0, 0
	switch section {
	case "a", "application_properties":
	case "h", "header":
		if name != "priority" {
			refuse(at, "of the header section only priority can be used")
		}
		n.linkField, n.property = headerPriority, amqp.FlagPriority
	case "p", "properties":
		i := slices.Index(amqp10.PropertyNames, name)
		if i < 0 {
			refuse(at, "the properties section has no such field")
		}
		n.linkField = firstProperty + linkField(i)
	default:
		refuse(at, "the sections are header, properties and application_properties; other dots need brackets")
	}
	return n
}

// appendSQLName appends the name of an application property.
func appendSQLName(b []byte, name string) []byte {
	if isPlainName(name) && reservedWord(name) == "" {
		return append(b, name...)
	}
	return append(b, "["+doubleBrackets.Replace(name)+"]"...)
}

// parseSQLNumber is parseNumber for an SQL filter, whose numbers are decimal and have no suffix.
func parseSQLNumber(at int, sign, s string) value {
	var v value
	var err error
	switch {
	case strings.Trim(s, "0123456789.eE+-") != "" || strings.Contains(s, "_"):
		err = strconv.ErrSyntax
	case strings.ContainsAny(s, ".eE"):
		var f float64
		f, err = strconv.ParseFloat(sign+s, 64)
		v = floatValue(f)
	case sign == "":
		var n uint64
		n, err = strconv.ParseUint(s, 10, 64)
		v = unsignedValue(n)
	default:
		v.kind = integer
		v.n, err = strconv.ParseInt(sign+s, 10, 64)
	}
	if errors.Is(err, strconv.ErrRange) {
		refuse(at, "the number is too large")
	} else if err != nil {
		refuse(at, "this is not a number")
	}
	return v
}

// function reads the call of a function; nil if no reserved word comes next.
func (p *parser) function() *node {
	var n *node
	switch at := p.token.at; {
	case p.accept("UTC"):
		p.expect("(")
		n = &node{op: opNow, at: at}
	case p.accept("EXISTS"):
		p.expect("(")
		n = newNode(at, opExists, false, p.nested(p.operand))
	case p.token.kind == tokenWord && reservedWord(p.token.text) != "":
		refuse(at, "%s is reserved, and not supported; a name that is spelt so needs brackets", p.token.text)
	default:
		return nil
	}
	p.expect(")")
	return n
}

// anyOf reads the operands in the list after IN.
func (p *parser) anyOf(negated bool, left *node) *node {
	args := []*node{left, p.nested(p.sum)}
	for p.accept(",") {
		args = append(args, p.nested(p.sum))
	}
	var texts []string
	for _, a := range args[1:] {
		if a.kind() == text {
			texts = append(texts, string(a.literal.text))
		}
	}
	if left.op == opName && len(texts) == len(args)-1 {
		return newIn(left.at, negated, left, texts)
	}
	return newNode(left.at, opAnyOf, negated, args...)
}

// sqlPattern returns the pattern of LIKE without the escape characters that newPattern would take literally. In an SQL
// filter any character may be escaped.
func sqlPattern(at int, pattern string, escape rune) string {
	if !utf8.ValidString(pattern) {
		refuse(at, "the pattern is not UTF-8")
	}
	var out []rune
	escaped := false
	for _, r := range pattern {
		if escaped && r != '%' && r != '_' && r != escape {
			out = out[:len(out)-1]
		}
		out, escaped = append(out, r), r == escape && !escaped
	}
	if escaped {
		refuse(at, "the pattern ends with its escape character")
	}
	return string(out)
}

// testAnyOf evaluates IN with a list of operands. As in RabbitMQ, NULL in the list is unequal to the left operand.
func (e *evaluation) testAnyOf(n *node) truth {
	left := e.value(n.args[0])
	if !left.isKnown() {
		return unknown
	}
	for i := 1; i < len(n.args) && !e.left.empty(); i++ {
		if v := e.value(n.args[i]); e.compare(opEqual, &left, &v) == yes {
			return truthOf(!n.negated)
		}
	}
	return truthOf(n.negated)
}

// calculateSQL is calculate for an SQL filter. A division by zero is NULL, and so is the remainder of a fraction.
func calculateSQL(op operator, a, b value) value {
	switch {
	case !a.isNumber() || !b.isNumber(), op >= opDivide && b.float() == 0:
		return value{}
	case op != opRemainder:
		return calculate(op, a, b)
	case a.kind == floating || b.kind == floating:
		return value{}
	}
	rest := unsignedValue(a.magnitude() % b.magnitude())
	if a.kind == integer && a.n < 0 {
		return intValue(-rest.n)
	}
	return rest
}

// magnitude returns a whole number without its sign.
func (v value) magnitude() uint64 {
	if v.kind == integer && v.n < 0 {
		return uint64(-v.n)
	}
	return uint64(v.n)
}

func unsignedValue(n uint64) value {
	if n > math.MaxInt64 {
		return value{kind: unsigned, n: int64(n)}
	}
	return intValue(int64(n))
}
