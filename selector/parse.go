package selector

import "strings"

// convertPrefix, at the start of a selector, lets a string stand for the number or boolean that it spells. ActiveMQ and
// Artemis have it too.
const convertPrefix = "convert_string_expressions:"

const expectedEnd = "expected an operator, such as AND, or the end"

// Parse reads a JMS selector, or the text of Filters. An empty or blank text is no selector, as in JMS: the result is
// nil, without an error. An error is one line that gives the column, the text there and the reason. The error does not
// name the argument; the caller does.
func Parse(text string) (*Selector, error) {
	return compile(text, func(s *Selector) {
		p := parser{text: text}
		for more := true; more; more = p.token.at < len(text) {
			p.dialect = dialectOf(text[p.end:])
			p.skipPrefix(prefixes[p.dialect])
			s.parts = append(s.parts, p.part())
		}
	})
}

// dialectOf returns the dialect of the part at the start of text.
func dialectOf(text string) dialect {
	text = strings.TrimLeft(text, spaces)
	for d := linkJMS; int(d) < len(prefixes); d++ {
		if strings.HasPrefix(text, prefixes[d]) {
			return d
		}
	}
	return jms
}

// A parser has one method for each level of precedence.
type parser struct {
	scanner
	nesting int
}

// skipPrefix skips prefix if it comes after the current token.
func (p *parser) skipPrefix(prefix string) bool {
	rest, ok := strings.CutPrefix(strings.TrimLeft(p.text[p.end:], spaces), prefix)
	p.end = len(p.text) - len(rest)
	return ok
}

// part reads a part after its prefix, up to a partSeparator or the end.
func (p *parser) part() part {
	result := part{dialect: p.dialect, convert: p.dialect < linkSQL && p.skipPrefix(convertPrefix)}
	p.next()
	if p.dialect == notFrom {
		result.root = &node{op: opNotFrom, literal: textValue([]byte(p.string()))}
	} else {
		result.root = p.condition()
	}
	if p.token.kind != tokenEnd {
		refuse(p.token.at, expectedEnd)
	}
	return result
}

// accept skips the keyword or symbol word if it comes next.
func (p *parser) accept(word string) bool {
	ok := p.token.kind == tokenWord && p.token.text == word
	if ok {
		p.next()
	}
	return ok
}

func (p *parser) expect(word string) {
	if !p.accept(word) {
		refuse(p.token.at, "expected %s", word)
	}
}

// operator skips and returns the next token if it is one of the operators from first to last.
func (p *parser) operator(first, last operator) (operator, bool) {
	for op := first; op <= last; op++ {
		if p.accept(operators[op].text) {
			return op, true
		}
	}
	return 0, false
}

// nested calls parse, and bounds the recursion. A level of the tree may take two steps: NOT and a parenthesis.
func (p *parser) nested(parse func() *node) *node {
	p.nesting++
	if p.nesting > 2*maxDepth {
		refuseDepth(p.token.at)
	}
	n := parse()
	p.nesting--
	return n
}

func (p *parser) condition() *node {
	return p.run(opOr, func() *node { return p.run(opAnd, p.negation) })
}

// run reads operands with op between them.
func (p *parser) run(op operator, operand func() *node) *node {
	args := []*node{operand()}
	for p.accept(operators[op].text) {
		args = append(args, operand())
	}
	if len(args) == 1 {
		return args[0]
	}
	return newNode(args[0].at, op, false, args...)
}

func (p *parser) negation() *node {
	if at := p.token.at; p.accept("NOT") {
		return newNode(at, opNot, false, p.nested(p.negation))
	}
	n := p.comparison()
	at := p.token.at
	if _, ok := p.operator(opEqual, opGreaterOrEqual); ok {
		refuse(at, "comparisons cannot be chained: join them with AND")
	}
	return n
}

func (p *parser) comparison() *node {
	left := p.sum()
	if op, ok := p.operator(opEqual, opGreaterOrEqual); ok {
		return newNode(left.at, op, false, left, p.sum())
	}
	if p.accept("IS") {
		negated := p.accept("NOT")
		p.expect("NULL")
		return newNode(left.at, opIsNull, negated, left)
	}
	switch negated := p.accept("NOT"); {
	case p.accept("BETWEEN"):
		low := p.sum()
		p.expect("AND")
		return newNode(left.at, opBetween, negated, left, low, p.sum())
	case p.accept("IN"):
		p.expect("(")
		if p.dialect == linkSQL {
			n := p.anyOf(negated, left)
			p.expect(")")
			return n
		}
		texts := []string{p.string()}
		for p.accept(",") {
			texts = append(texts, p.string())
		}
		p.expect(")")
		return newIn(left.at, negated, left, texts)
	case p.accept("LIKE"):
		at := p.token.at
		pattern, escape := p.string(), noEscape
		if p.accept("ESCAPE") {
			at := p.token.at
			escape = escapeOf(at, p.string())
		}
		if p.dialect == linkSQL {
			pattern = sqlPattern(at, pattern, escape)
		}
		return newLike(left.at, negated, left, pattern, escape)
	case negated:
		refuse(p.token.at, "expected BETWEEN, IN or LIKE")
	}
	return left
}

func (p *parser) string() string {
	if p.token.kind != tokenString {
		refuse(p.token.at, "expected a string in single quotes")
	}
	return p.next().text
}

func (p *parser) sum() *node { return p.chain(opAdd, opSubtract, p.product) }

func (p *parser) product() *node { return p.chain(opMultiply, opRemainder, p.signed) }

// chain reads operands with the operators from first to last between them, and groups them from the left.
func (p *parser) chain(first, last operator, operand func() *node) *node {
	n := operand()
	for {
		op, ok := p.operator(first, last)
		if !ok {
			return n
		}
		n = newNode(n.at, op, false, n, operand())
	}
}

func (p *parser) signed() *node {
	at := p.token.at
	switch op, ok := p.operator(opPlus, opMinus); {
	case !ok:
		return p.operand()
	case op == opMinus && p.token.kind == tokenNumber:
		return p.number(at, "-")
	default:
		return newNode(at, op, false, p.nested(p.signed))
	}
}

func (p *parser) number(at int, sign string) *node {
	parse := parseNumber
	if p.dialect == linkSQL {
		parse = parseSQLNumber
	}
	n := newLiteral(at, parse(at, sign, p.token.text))
	p.next()
	return n
}

func (p *parser) operand() *node {
	if n := p.function(); n != nil {
		return n
	}
	switch at := p.token.at; {
	case p.token.kind == tokenName && p.dialect == linkSQL:
		return newSQLName(at, p.next().text)
	case p.token.kind == tokenName:
		return newName(at, p.next().text).in(p.dialect)
	case p.token.kind == tokenString:
		return newLiteral(at, textValue([]byte(p.next().text))).in(p.dialect)
	case p.token.kind == tokenNumber:
		return p.number(at, "")
	case p.accept("TRUE"):
		return newLiteral(at, booleanValue(true))
	case p.accept("FALSE"):
		return newLiteral(at, booleanValue(false))
	case p.accept("("):
		n := p.nested(p.condition)
		p.expect(")")
		return n
	case p.token.text == "NULL":
		refuse(at, "NULL is not a value: write IS NULL or IS NOT NULL after a name")
	}
	refuse(p.token.at, "expected a name, a string, a number or (")
	return nil
}
