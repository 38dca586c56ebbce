package selector

import (
	"bytes"
	"math"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A truth is a value of SQL's logic. In this order AND is the minimum of its operands, and OR the maximum.
type truth int8

const (
	no truth = iota - 1
	unknown
	yes
)

func truthOf(b bool) truth {
	if b {
		return yes
	}
	return no
}

// A stepBudget holds the steps that are left. Once the budget is empty, results are meaningless, and all loops end.
type stepBudget int

func (b *stepBudget) spend(steps int)     { *b -= stepBudget(steps) }
func (b *stepBudget) spendOn(text []byte) { b.spend(len(text) / bytesPerStep) }
func (b stepBudget) empty() bool          { return b < 0 }

// An evaluation applies one selector to one message.
type evaluation struct {
	m       *Message
	link    *linkReader // nil if the content header has all that the selector needs
	convert bool        // of the current part, like sql
	sql     bool
	left    stepBudget
}

// test evaluates a condition.
func (e *evaluation) test(n *node) truth {
	e.left.spend(1)
	if e.left.empty() {
		return unknown
	}
	switch n.op {
	case opOr:
		t := no
		for i := 0; i < len(n.args) && t != yes; i++ {
			t = max(t, e.test(n.args[i]))
		}
		return t
	case opAnd:
		t := yes
		for i := 0; i < len(n.args) && t != no; i++ {
			t = min(t, e.test(n.args[i]))
		}
		return t
	case opNot:
		return -e.test(n.args[0])
	case opIsNull:
		return truthOf((e.lookup(n.args[0]).kind == null) != n.negated)
	case opIn, opLike:
		switch letter, b := e.field(n.args[0]); {
		case letter == 'S' && n.op == opIn:
			e.left.spendOn(b)
			return truthOf(n.list.has(b) != n.negated)
		case letter == 'S':
			return truthOf(n.pattern.matches(b, &e.left) != n.negated)
		case e.sql && n.op == opLike:
		case e.lookup(n.args[0]).isKnown():
			return truthOf(n.negated)
		}
		return unknown
	case opAnyOf:
		return e.testAnyOf(n)
	case opExists:
		letter, _ := e.field(n.args[0])
		return truthOf(letter != 0)
	case opNotFrom:
		letter, b := e.header(ContainerHeader)
		e.left.spendOn(n.literal.text)
		passedOn := !amqp.HasSections(e.m.Header) // by a client of another protocol, with the header
		return truthOf(passedOn || letter != 'S' || string(b) != string(n.literal.text))
	case opEqual, opUnequal:
		// A name and a string are the usual case: it is worth saving the conversion to values.
		if name, literal := n.args[0], &n.args[1].literal; name.op == opName && literal.kind == text {
			switch letter, b := e.field(name); {
			case letter == 'S':
				e.left.spendOn(literal.text)
				return truthOf((string(b) == string(literal.text)) == (n.op == opEqual))
			case letter == 0 && name.property == 0:
				return unknown
			}
		}
	case opBetween:
		// Spec: 3.8.1.1 defines both forms by comparisons. So a string is neither between two numbers nor outside them.
		v, low, high := e.converted(n.args[0]), e.converted(n.args[1]), e.converted(n.args[2])
		if n.negated {
			return max(e.compare(opLess, &v, &low), e.compare(opGreater, &v, &high))
		}
		return min(e.compare(opGreaterOrEqual, &v, &low), e.compare(opLessOrEqual, &v, &high))
	case opName, opLiteral:
		v := e.converted(n)
		if !v.isKnown() || e.sql && v.kind != boolean {
			return unknown
		}
		return truthOf(v.kind == boolean && v.n != 0)
	}
	a, b := e.value(n.args[0]), e.value(n.args[1])
	if e.convert && (a.kind != b.kind || n.op > opUnequal) {
		a, b = a.converted(), b.converted()
	}
	return e.compare(n.op, &a, &b)
}

// value evaluates an operand.
func (e *evaluation) value(n *node) value {
	e.left.spend(1)
	switch {
	case e.left.empty():
		return value{}
	case n.op == opName:
		v := e.lookup(n)
		e.left.spendOn(v.text) // for the comparison or conversion that follows
		return v
	case n.op == opLiteral:
		return n.literal
	case n.op == opNow:
		if e.link.now == 0 {
			e.link.now = time.Now().UnixMilli() // the wall clock, because the times in messages come from wall clocks
		}
		return intValue(e.link.now)
	case n.op >= opPlus:
		return sign(n.op, e.converted(n.args[0]))
	case n.op >= opAdd:
		a, b := e.converted(n.args[0]), e.converted(n.args[1])
		if e.sql {
			return calculateSQL(n.op, a, b)
		}
		if n.op == opRemainder {
			e.left.spend(remainderSteps(a, b))
		}
		return calculate(n.op, a, b)
	}
	if t := e.test(n); t != unknown {
		return booleanValue(t == yes)
	}
	return value{}
}

// remainderSteps returns the cost of a % b. For floats, math.Mod needs one iteration for each bit of the quotient.
func remainderSteps(a, b value) int {
	if !a.isNumber() || !b.isNumber() || a.kind == integer && b.kind == integer {
		return 0
	}
	_, high := math.Frexp(a.float())
	_, low := math.Frexp(b.float())
	return 2 * max(high-low, 0)
}

// converted evaluates an operand where a number or a boolean is expected. With convertPrefix it converts a string.
func (e *evaluation) converted(n *node) value {
	if e.convert {
		return e.value(n).converted()
	}
	return e.value(n)
}

// compare applies a comparison. Values of unlike types are unequal, and only numbers have an order. In an SQL
// filter strings have an order too, that of their bytes.
func (e *evaluation) compare(op operator, a, b *value) truth {
	switch {
	case !a.isKnown() || !b.isKnown():
		return unknown
	case a.kind == integer && b.kind == integer:
		return truthOf(holds(op, a.n, b.n))
	case a.kind == unsigned && b.kind == unsigned:
		return truthOf(holds(op, a.n, b.n)) // both have the highest bit
	case a.isNumber() && b.isNumber() && a.kind != floating && b.kind != floating:
		return truthOf(holds(op, int64(a.kind), int64(b.kind))) // the unsigned number is the greater
	case a.isNumber() && b.isNumber():
		return truthOf(holds(op, a.float(), b.float()))
	case e.sql && a.kind == text && b.kind == text:
		e.left.spendOn(a.text[:min(len(a.text), len(b.text))])
		return truthOf(holds(op, int64(bytes.Compare(a.text, b.text)), 0))
	case op > opUnequal:
		return no
	}
	equal := a.kind == b.kind && a.kind != concatenated && a.n == b.n && string(a.text) == string(b.text)
	return truthOf(equal == (op == opEqual))
}

func holds[T int64 | float64](op operator, x, y T) bool {
	switch op {
	case opEqual:
		return x == y
	case opUnequal:
		return x != y
	case opLess:
		return x < y
	case opLessOrEqual:
		return x <= y
	case opGreater:
		return x > y
	}
	return x >= y
}
