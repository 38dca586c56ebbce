package selector

import "strings"

// maxTermNesting limits tuples within tuples. The limit is far above maxDepth, because a run of AND or OR takes a tuple
// for each operand.
const maxTermNesting = 1024

// ParseTerm reads the binding argument rjms_erlang_selector, into which rabbitmq-jms translates a selector:
//
//	{'and',{'=',{'ident',<<"colour">>},<<"red">>},{'>',{'ident',<<"size">>},3}}.
//
// ParseTerm accepts only the forms that this client writes. Blank texts and errors are as with Parse.
func ParseTerm(text string) (*Selector, error) {
	return compile(text, func(s *Selector) {
		r := termReader{text: text}
		s.parts = []part{{root: r.term(0)}}
		r.expect(".")
		if r.skip() < len(text) {
			refuse(r.at, "expected the end")
		}
	})
}

// forms has the operators of terms, by their atom and the number of their operands. A list or a pattern is not counted.
var forms = map[form]struct {
	op      operator
	negated bool
}{
	{"or", 2}: {op: opOr}, {"and", 2}: {op: opAnd}, {"not", 1}: {op: opNot},
	{"=", 2}: {op: opEqual}, {"<>", 2}: {op: opUnequal},
	{"<", 2}: {op: opLess}, {"<=", 2}: {op: opLessOrEqual},
	{">", 2}: {op: opGreater}, {">=", 2}: {op: opGreaterOrEqual},
	{"between", 3}: {op: opBetween}, {"not_between", 3}: {opBetween, true},
	{"is_null", 1}: {op: opIsNull}, {"not_null", 1}: {opIsNull, true},
	{"+", 2}: {op: opAdd}, {"-", 2}: {op: opSubtract}, {"*", 2}: {op: opMultiply}, {"/", 2}: {op: opDivide},
	{"+", 1}: {op: opPlus}, {"-", 1}: {op: opMinus},
}

type form struct {
	atom     string
	operands int
}

type termReader struct {
	text string
	at   int
}

// skip passes over spaces and returns the new offset.
func (r *termReader) skip() int {
	r.at = len(r.text) - len(strings.TrimLeft(r.text[r.at:], spaces))
	return r.at
}

func (r *termReader) peek(s string) bool { return strings.HasPrefix(r.text[r.skip():], s) }

func (r *termReader) accept(s string) bool {
	ok := r.peek(s)
	if ok {
		r.at += len(s)
	}
	return ok
}

func (r *termReader) expect(s string) {
	if !r.accept(s) {
		refuse(r.at, "expected %s", s)
	}
}

func (r *termReader) term(nesting int) *node {
	at := r.skip()
	switch {
	case nesting > maxTermNesting:
		refuse(at, "it is nested too deeply: the limit is %d tuples", maxTermNesting)
	case r.accept("{"):
		n := r.tuple(at, nesting+1)
		r.expect("}")
		return n
	case r.peek("<<"):
		return newLiteral(at, textValue([]byte(r.binary())))
	case r.accept("'true'"):
		return newLiteral(at, booleanValue(true))
	case r.accept("'false'"):
		return newLiteral(at, booleanValue(false))
	}
	rest := r.text[r.at:]
	if rest == "" || !isDigit(rest[0]) {
		refuse(at, "expected a tuple, a binary, a number, 'true' or 'false'")
	}
	number := rest[:numberSize(rest)]
	r.at += len(number)
	return newLiteral(at, parseNumber(at, "", number))
}

// tuple reads the elements of a tuple that begins at the offset at.
func (r *termReader) tuple(at, nesting int) *node {
	if !r.peek("'") {
		refuse(r.at, "expected an atom in single quotes")
	}
	atom, size := unquote(r.at, r.text[r.at:])
	r.at += size
	r.expect(",")
	if atom == "ident" {
		return newName(at, r.binary())
	}
	args := []*node{r.term(nesting)}
	switch atom {
	case "in", "not_in":
		r.expect(",")
		r.expect("[")
		texts := []string{r.binary()}
		for r.accept(",") {
			texts = append(texts, r.binary())
		}
		r.expect("]")
		return newIn(at, atom == "not_in", args[0], texts)
	case "like", "not_like":
		r.expect(",")
		pattern, escape := r.binary(), noEscape
		r.expect(",")
		if !r.accept("'no_escape'") {
			at := r.at
			escape = escapeOf(at, r.binary())
		}
		return newLike(at, atom == "not_like", args[0], pattern, escape)
	}
	for r.accept(",") {
		args = append(args, r.term(nesting))
	}
	f, ok := forms[form{atom, len(args)}]
	if !ok {
		refuse(at, "there is no such operator with %d operands", len(args))
	}
	return newNode(at, f.op, f.negated, args...)
}

// binary reads <<"text">>. The client puts a backslash before a quote or a backslash, and leaves all else as it is.
func (r *termReader) binary() string {
	start := r.skip()
	r.expect(`<<"`)
	var b []byte
	for ; r.at < len(r.text); r.at++ {
		switch rest := r.text[r.at:]; {
		case rest[0] == '"':
			r.expect(`">>`)
			return string(b)
		case strings.HasPrefix(rest, `\"`), strings.HasPrefix(rest, `\\`):
			r.at++
		case rest[0] == '\\':
			refuse(r.at, "a backslash may stand only before a quote or a backslash")
		}
		b = append(b, r.text[r.at])
	}
	refuse(start, "the closing quote is missing")
	return ""
}
