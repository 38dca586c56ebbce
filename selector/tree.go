package selector

import (
	"slices"
	"unicode/utf8"
)

// An operator is the kind of a node.
type operator uint8

const (
	opOr operator = iota
	opAnd
	opNot
	opEqual
	opUnequal
	opLess
	opLessOrEqual
	opGreater
	opGreaterOrEqual
	opBetween
	opIn
	opLike
	opIsNull
	opAnyOf // IN with other operands than strings
	opExists
	opNotFrom
	opAdd // the first that is not a condition
	opSubtract
	opMultiply
	opDivide
	opRemainder
	opPlus
	opMinus
	opLiteral
	opName
	opNow
)

// The levels of precedence, from the weakest.
const (
	levelOr = iota
	levelAnd
	levelNot
	levelComparison
	levelSum
	levelProduct
	levelSign
	levelOperand
)

var operators = [...]struct {
	text  string
	level int
}{
	opOr:             {"OR", levelOr},
	opAnd:            {"AND", levelAnd},
	opNot:            {"NOT", levelNot},
	opEqual:          {"=", levelComparison},
	opUnequal:        {"<>", levelComparison},
	opLess:           {"<", levelComparison},
	opLessOrEqual:    {"<=", levelComparison},
	opGreater:        {">", levelComparison},
	opGreaterOrEqual: {">=", levelComparison},
	opBetween:        {"BETWEEN", levelComparison},
	opIn:             {"IN", levelComparison},
	opLike:           {"LIKE", levelComparison},
	opIsNull:         {"IS NULL", levelComparison},
	opAnyOf:          {"IN", levelComparison},
	opExists:         {"EXISTS", levelOperand},
	opNotFrom:        {"", levelOperand},
	opAdd:            {"+", levelSum},
	opSubtract:       {"-", levelSum},
	opMultiply:       {"*", levelProduct},
	opDivide:         {"/", levelProduct},
	opRemainder:      {"%", levelProduct},
	opPlus:           {"+", levelSign},
	opMinus:          {"-", levelSign},
	opLiteral:        {"", levelOperand},
	opName:           {"", levelOperand},
	opNow:            {"UTC", levelOperand},
}

// A node is an operator with its operands, a literal or a name. Both parsers make nodes with the functions of this
// file, which refuse operands of the wrong type.
type node struct {
	op        operator
	negated   bool      // NOT BETWEEN, NOT IN, NOT LIKE, IS NOT NULL
	property  property  // opName: the fallback for a missing header
	linkField linkField // opName: its meaning in a message of AMQP 1.0
	dialect   dialect   // of a name or a string
	depth     uint8     // levels of operators, this one included
	at        int       // where its text begins, in bytes
	args      []*node

	name    string // opName
	literal value  // opLiteral, opNotFrom
	list    *list  // opIn
	pattern *pattern
}

func newLiteral(at int, v value) *node { return &node{op: opLiteral, at: at, literal: v} }

func newName(at int, name string) *node {
	if name == "" || len(name) > maxName {
		refuse(at, "a header's name has 1 to %d bytes", maxName)
	}
	return &node{op: opName, at: at, name: name, property: properties[name], linkField: jmsFields[name]}
}

// in sets the dialect of a new node.
func (n *node) in(d dialect) *node {
	n.dialect = d
	return n
}

// newNode applies any operator but IN and LIKE. It takes over args.
func newNode(at int, op operator, negated bool, args ...*node) *node {
	n := &node{op: op, negated: negated, at: at}
	switch op {
	case opOr, opAnd:
		for _, a := range args {
			needCondition(a)
			if a.op == op {
				n.args = append(n.args, a.args...)
			} else {
				n.args = append(n.args, a)
			}
		}
		args = n.args
	case opNot:
		needCondition(args[0])
	case opEqual, opUnequal:
		if a, b := args[0].kind(), args[1].kind(); a != null && b != null && (a == boolean) != (b == boolean) {
			refuse(args[1].at, "%s cannot be compared with %s", a, b)
		}
	case opAnyOf:
	case opExists:
		if args[0].op != opName {
			refuse(args[0].at, "EXISTS needs a name")
		}
	case opIsNull, opIn, opLike:
		if args[0].op != opName {
			refuse(args[0].at, "%s needs a name on its left", operators[op].text)
		}
	default:
		for _, a := range args {
			ordered := a.dialect == linkSQL && operators[op].level == levelComparison
			if k := a.kind(); k == text && !ordered || k == boolean {
				refuse(a.at, "%s is for numbers, and this is %s", operators[op].text, k)
			}
		}
		if operators[op].level == levelSign && args[0].op == opLiteral {
			return newLiteral(at, sign(op, args[0].literal))
		}
	}
	n.args = args
	for _, a := range args {
		n.depth = max(n.depth, a.depth)
	}
	n.depth++
	if n.depth > maxDepth {
		refuseDepth(at)
	}
	return n
}

func refuseDepth(at int) { refuse(at, "it is nested too deeply: the limit is %d levels", maxDepth) }

func newIn(at int, negated bool, name *node, texts []string) *node {
	n := newNode(at, opIn, negated, name)
	n.list = newList(texts)
	return n
}

func newLike(at int, negated bool, name *node, pattern string, escape rune) *node {
	n := newNode(at, opLike, negated, name)
	n.pattern = newPattern(pattern, escape)
	return n
}

// escapeOf returns the character that the string after ESCAPE consists of.
func escapeOf(at int, s string) rune {
	r, size := utf8.DecodeRuneInString(s)
	if s == "" || size != len(s) {
		refuse(at, "ESCAPE needs exactly one character")
	}
	return r
}

// kind returns the type of n as far as the text determines it: null for a name, and floating for all arithmetic.
func (n *node) kind() kind {
	switch {
	case n.op == opName:
		return null
	case n.op == opLiteral:
		return n.literal.kind
	case n.op < opAdd:
		return boolean
	}
	return floating
}

func needCondition(n *node) {
	if k := n.kind(); k != null && k != boolean {
		refuse(n.at, "expected a condition, and this is %s", k)
	}
}

// contains reports whether is holds for n, or for a node below n.
func (n *node) contains(is func(*node) bool) bool {
	return is(n) || slices.ContainsFunc(n.args, func(a *node) bool { return a.contains(is) })
}

func (n *node) usesDeliveryState() bool {
	return n.property == redelivered || n.property == deliveryCount
}

// A list is the strings after IN.
type list struct {
	sorted []string
	set    map[string]struct{} // nil if the list is so short that comparing is quicker than hashing
}

func newList(texts []string) *list {
	slices.Sort(texts)
	l := &list{sorted: slices.Compact(texts)}
	if len(l.sorted) > 4 {
		l.set = make(map[string]struct{}, len(l.sorted))
		for _, s := range l.sorted {
			l.set[s] = struct{}{}
		}
	}
	return l
}

func (l *list) has(b []byte) bool {
	if l.set != nil {
		_, ok := l.set[string(b)]
		return ok
	}
	for _, s := range l.sorted {
		if s == string(b) {
			return true
		}
	}
	return false
}
