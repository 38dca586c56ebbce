package selector

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf8"
)

// appendText appends the canonical text of p.
func (p part) appendText(b []byte) []byte {
	if p.dialect != jms {
		b = append(b, prefixes[p.dialect]+" "...)
	}
	if p.convert {
		b = append(b, convertPrefix...)
	}
	return p.root.appendText(b)
}

// appendText appends the canonical text of n.
func (n *node) appendText(b []byte) []byte {
	word, level := operators[n.op].text, operators[n.op].level
	switch n.op {
	case opLiteral, opNotFrom:
		return n.literal.appendText(b)
	case opName:
		return n.appendName(b)
	case opNow:
		return append(b, word+"()"...)
	case opExists:
		return append(n.args[0].appendName(append(b, word+"("...)), ')')
	case opNot:
		return n.args[0].appendAt(append(b, "NOT "...), level)
	case opPlus, opMinus:
		return n.args[0].appendAt(append(b, word...), level)
	}

	// Comparisons do not chain; the others group from the left.
	if level == levelComparison {
		b = n.args[0].appendAt(b, level+1)
	} else {
		b = n.args[0].appendAt(b, level)
	}
	switch {
	case n.negated && n.op == opIsNull:
		word = "IS NOT NULL"
	case n.negated:
		word = "NOT " + word
	}
	switch n.op {
	case opIsNull:
		return append(b, " "+word...)
	case opLike:
		return n.pattern.appendText(append(b, " "+word+" "...))
	case opIn:
		before := " " + word + " ("
		for _, s := range n.list.sorted {
			b, before = textValue([]byte(s)).appendText(append(b, before...)), ", "
		}
		return append(b, ')')
	case opAnyOf:
		before := " " + word + " ("
		for _, a := range n.args[1:] {
			b, before = a.appendAt(append(b, before...), level+1), ", "
		}
		return append(b, ')')
	}
	for _, a := range n.args[1:] {
		b = a.appendAt(append(b, " "+word+" "...), level+1)
		if n.op == opBetween {
			word = "AND"
		}
	}
	return b
}

func (n *node) appendName(b []byte) []byte {
	switch {
	case n.linkField >= firstProperty:
		return append(b, "p."+n.name...)
	case n.linkField == headerPriority:
		return append(b, "h."+n.name...)
	case n.dialect == linkSQL:
		return appendSQLName(b, n.name)
	case isPlainName(n.name):
		return append(b, n.name...)
	}
	return appendQuoted(b, n.name, `"`)
}

// appendAt appends n, in parentheses if it binds more weakly than level.
func (n *node) appendAt(b []byte, level int) []byte {
	if operators[n.op].level < level {
		return append(n.appendText(append(b, '(')), ')')
	}
	return n.appendText(b)
}

func (v value) appendText(b []byte) []byte {
	switch v.kind {
	case text:
		if !utf8.Valid(v.text) { // only from a binary constant, which JMS does not have
			return appendHex(append(b, "0x"...), v.text)
		}
		return appendQuoted(b, string(v.text), "'")
	case unsigned:
		return strconv.AppendUint(b, uint64(v.n), 10)
	case integer:
		return strconv.AppendInt(b, v.n, 10)
	case floating:
		start := len(b)
		b = strconv.AppendFloat(b, v.float(), 'G', -1, 64)
		if !bytes.ContainsAny(b[start:], ".E") {
			b = append(b, ".0"...)
		}
		return b
	}
	if v.n != 0 {
		return append(b, "TRUE"...)
	}
	return append(b, "FALSE"...)
}

func appendQuoted(b []byte, s, quote string) []byte {
	return append(b, quote+strings.ReplaceAll(s, quote, quote+quote)+quote...)
}
