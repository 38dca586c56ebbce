package selector

import (
	"bytes"
	"math"
	"math/bits"
	"strconv"
)

// A kind is a type of the language.
type kind uint8

const (
	null         kind = iota
	opaque            // a table, an array or bytes: not NULL, but nothing else is known of it
	concatenated      // the sum of a string and a number: unequal to everything
	boolean
	text
	integer
	unsigned // a ulong of AMQP 1.0 that is too large for an integer
	floating
)

func (k kind) String() string {
	return [...]string{boolean: "a boolean", text: "a string", integer: "a number"}[min(k, integer)]
}

type value struct {
	kind kind
	n    int64 // an integer, the bits of a float, or 1 for TRUE
	text []byte
}

func textValue(b []byte) value   { return value{kind: text, text: b} }
func intValue(n int64) value     { return value{kind: integer, n: n} }
func floatValue(f float64) value { return value{kind: floating, n: int64(math.Float64bits(f))} }

func booleanValue(b bool) value {
	if b {
		return value{kind: boolean, n: 1}
	}
	return value{kind: boolean}
}

func (v value) isKnown() bool  { return v.kind > opaque }
func (v value) isNumber() bool { return v.kind >= integer }

// float returns a number of any kind.
func (v value) float() float64 {
	switch v.kind {
	case integer:
		return float64(v.n)
	case unsigned:
		return float64(uint64(v.n))
	}
	return math.Float64frombits(uint64(v.n))
}

// sign applies opPlus or opMinus.
func sign(op operator, v value) value {
	switch {
	case !v.isNumber():
		return value{}
	case op == opPlus:
		return v
	case v.kind == integer && v.n != math.MinInt64:
		return intValue(-v.n)
	}
	return floatValue(-v.float())
}

// calculate applies an arithmetic operator. The result is NULL unless both operands are numbers. Two integers give an
// integer if the result fits in 64 bits, and a float otherwise. A quotient is always a float.
func calculate(op operator, a, b value) value {
	// A quirk of ActiveMQ and Artemis, which concatenate a string and a number. Comparing the result with a number is
	// false in these brokers, and by the specification too.
	if op == opAdd && a.kind == text && b.isNumber() {
		return value{kind: concatenated}
	}
	if !a.isNumber() || !b.isNumber() {
		return value{}
	}
	if a.kind == integer && b.kind == integer {
		if n, ok := calculateInt(op, a.n, b.n); ok {
			return intValue(n)
		}
	}
	x, y := a.float(), b.float()
	switch op {
	case opAdd:
		return floatValue(x + y)
	case opSubtract:
		return floatValue(x - y)
	case opMultiply:
		return floatValue(x * y)
	case opDivide:
		return floatValue(x / y)
	}
	return floatValue(math.Mod(x, y))
}

func calculateInt(op operator, x, y int64) (n int64, ok bool) {
	switch {
	case op == opAdd:
		return x + y, (x+y > x) == (y > 0)
	case op == opSubtract:
		return x - y, (x-y < x) == (y > 0)
	case op == opMultiply:
		return x * y, x == 0 || x*y/x == y && (x != -1 || y != math.MinInt64)
	case op == opRemainder && y != 0:
		return x % y, true
	}
	return 0, false
}

// converted returns the number or boolean that a string spells, and any other value as it is.
func (v value) converted() value {
	switch s := v.text; {
	case v.kind != text:
		return v
	case bytes.EqualFold(s, []byte("true")):
		return booleanValue(true)
	case bytes.EqualFold(s, []byte("false")):
		return booleanValue(false)
	}
	// The form is checked here, because strconv allocates its errors. These lengths keep the number in range, and the
	// copy for strconv on the stack.
	const mostBytes, mostExponent = 32, 2
	digits, rest := cutDigits(cutSign(v.text))
	if n, ok := parseInt(digits); ok && len(rest) == 0 {
		if v.text[0] == '-' {
			n = -n
		}
		return intValue(n)
	}
	var decimals []byte
	if len(rest) > 0 && rest[0] == '.' {
		decimals, rest = cutDigits(rest[1:])
	}
	if len(rest) > 0 && rest[0]|0x20 == 'e' {
		if exponent, after := cutDigits(cutSign(rest[1:])); len(exponent) > 0 && len(exponent) <= mostExponent {
			rest = after
		}
	}
	if len(rest) > 0 || len(digits)+len(decimals) == 0 || len(v.text) > mostBytes {
		return v
	}
	f, _ := strconv.ParseFloat(string(v.text), 64)
	return floatValue(f)
}

func cutSign(s []byte) []byte {
	if len(s) > 0 && (s[0] == '-' || s[0] == '+') {
		return s[1:]
	}
	return s
}

func cutDigits(s []byte) (digits, rest []byte) {
	i := 0
	for i < len(s) && isDigit(s[i]) {
		i++
	}
	return s[:i], s[i:]
}

func parseInt(digits []byte) (n int64, ok bool) {
	for _, c := range digits {
		high, low := bits.Mul64(uint64(n), 10)
		if high != 0 || low > math.MaxInt64-uint64(c-'0') {
			return 0, false
		}
		n = int64(low) + int64(c-'0')
	}
	return n, len(digits) > 0
}
