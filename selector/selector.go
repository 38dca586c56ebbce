// Package selector decides whether a message meets a condition on its headers and properties. The language is that of
// JMS message selectors, a subset of SQL-92's conditions: see docs/reference/selectors.md. Bindings, consumers and the
// operators' tools all use this package.
//
// Parse reads the SQL, and ParseTerm the Erlang term into which rabbitmq-jms translates it. Both build the same tree,
// and detect every error at parse time. Evaluate walks the tree over the bytes of a content header, within a budget of
// steps.
//
// The filters of AMQP 1.0 are selectors too: see Filters. Their text has parts in further dialects, which Parse reads.
//
// The package keeps no state. It does not look at bodies, and does not know where a selector is used.
//
// Spec: Jakarta Messaging 3.1, 3.8.1.
package selector

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

const (
	// maxLength limits a selector as it is given and as String returns it, in bytes.
	maxLength = 64 << 10
	// maxDepth limits the levels of operators within operators. A run of AND, or of OR, is one level.
	maxDepth = 100
	// maxName limits a name, in bytes.
	maxName = 255
)

// A Selector is a parsed condition. A Selector is immutable, so any number of goroutines may use it. A nil Selector
// matches every message.
type Selector struct {
	parts []part // a message must pass all
	text  string // canonical

	usesDeliveryState, usesTime, usesSections, hasFilters bool
}

// A part is a condition in one dialect.
type part struct {
	root    *node
	dialect dialect
	convert bool // it begins with convertPrefix
}

// A dialect is the language of a part.
type dialect uint8

const (
	jms     dialect = iota // a JMS selector on the content header
	linkJMS                // a JMS selector on the message as a reader of AMQP 1.0 sees it
	linkSQL                // an SQL filter, on the same
	notFrom                // a container id, see Filters.NotFrom
)

// prefixes has the text with which a part in each dialect begins. The first release refuses all of these texts.
var prefixes = [...]string{linkJMS: "amqp_jms:", linkSQL: "amqp_sql:", notFrom: "amqp_not_from:"}

// partSeparator stands between two parts. Only the first part may lack a prefix.
const partSeparator = ";"

// A Message is the part of a message that a Selector can ask about. Evaluate keeps no reference to it.
type Message struct {
	Address     []byte // as amqp.Message.Address: exchange and routing key
	Header      []byte // as amqp.Message.Header: the payload of the content header
	Redelivered bool
	Deliveries  uint32 // so far; JMSXDeliveryCount is one more
}

// Budgets for Evaluate. A step takes a few nanoseconds: it is one operator, one header that is skipped in the search
// for another, one character that LIKE compares, or bytesPerStep bytes that are searched or compared at once.
const (
	// MaxSteps is the budget for one message, about a millisecond.
	MaxSteps = 1 << 18
	// FreeSteps is enough for an ordinary selector and message. A caller that shares MaxSteps between several selectors
	// grants each selector FreeSteps in addition, so that costly selectors cannot change the results of ordinary
	// selectors.
	FreeSteps = 1 << 9

	bytesPerStep = 16
)

// A Result is the answer of a selector for one message.
type Result uint8

// The results. The caller must not drop a message because of StepLimit.
const (
	Rejected Result = iota // the condition is false or unknown
	Selected
	StepLimit // the budget was used up
)

// Evaluate applies s to m, and returns the steps that it took, at most budget. The same input always takes the same
// steps, unless s UsesTime. Evaluate does not allocate. Fields after a malformed part of the header count as missing.
func (s *Selector) Evaluate(m *Message, budget int) (_ Result, steps int) {
	if s == nil {
		return Selected, 0
	}
	var link *linkReader
	if s.hasFilters || s.usesSections && amqp.HasSections(m.Header) {
		link = linkReaders.Get().(*linkReader)
		link.view.Reset(m.Header)
	}
	e, t := evaluation{m: m, link: link, left: stepBudget(budget)}, yes
	for i := 0; i < len(s.parts) && t == yes; i++ {
		p := &s.parts[i]
		e.convert, e.sql = p.convert, p.dialect == linkSQL
		t = e.test(p.root)
	}
	if link != nil {
		link.release()
	}
	switch {
	case e.left.empty():
		return StepLimit, budget
	case t == yes:
		return Selected, budget - int(e.left)
	}
	return Rejected, budget - int(e.left)
}

// String returns the canonical text, which Parse reads as the same selector; "" for nil. Spacing, the case of keywords,
// redundant parentheses, the notation of numbers and the order within an IN list make no difference to the text.
func (s *Selector) String() string {
	if s == nil {
		return ""
	}
	return s.text
}

// UsesDeliveryState reports whether s names JMSRedelivered or JMSXDeliveryCount. Only then can the result for a message
// change between deliveries.
func (s *Selector) UsesDeliveryState() bool { return s != nil && s.usesDeliveryState }

// UsesTime reports whether s calls UTC(), so that its result for a message can change at any moment.
func (s *Selector) UsesTime() bool { return s != nil && s.usesTime }

// HasFilters reports whether s has filters of AMQP 1.0. Only a node that knows versions.AMQP10 can parse its text.
func (s *Selector) HasFilters() bool { return s != nil && s.hasFilters }

// A syntaxError is a reason to refuse a selector. The parsers panic with a syntaxError, and compile recovers.
type syntaxError struct {
	at  int // offset in the text, in bytes
	why string
}

func refuse(at int, format string, args ...any) { panic(syntaxError{at, fmt.Sprintf(format, args...)}) }

// compile does what Parse and ParseTerm have in common. parse fills in the parts.
func compile(text string, parse func(*Selector)) (s *Selector, err error) {
	if len(text) > maxLength {
		return nil, fmt.Errorf("it has %d bytes, and the limit is %d", len(text), maxLength)
	}
	if strings.Trim(text, spaces) == "" {
		return nil, nil
	}
	defer func() {
		switch m := recover().(type) {
		case nil:
		case syntaxError:
			s, err = nil, fmt.Errorf("%s: %s", describePosition(text, m.at), m.why)
		default:
			panic(m)
		}
	}()
	for at, r := range text {
		if r == utf8.RuneError && !strings.HasPrefix(text[at:], "\uFFFD") {
			refuse(at, "this is not UTF-8")
		}
	}
	s = new(Selector)
	parse(s)
	var b []byte
	for i, p := range s.parts {
		needCondition(p.root)
		if i > 0 {
			b = append(b, partSeparator+" "...)
		}
		b = p.appendText(b)
		s.usesDeliveryState = s.usesDeliveryState || p.root.contains((*node).usesDeliveryState)
		s.usesSections = s.usesSections || p.root.contains((*node).usesSections)
		s.usesTime = s.usesTime || p.root.contains(func(n *node) bool { return n.op == opNow })
		s.hasFilters = s.hasFilters || p.dialect != jms
	}
	if len(b) > maxLength {
		return nil, fmt.Errorf("it has %d bytes in its canonical form, and the limit is %d", len(b), maxLength)
	}
	s.text = string(b)
	return s, nil
}

// describePosition describes an offset in text. Columns count characters from 1, across line ends. The excerpt is
// short, so that the whole error fits in the 255 bytes of an AMQP reply.
func describePosition(text string, at int) string {
	column := utf8.RuneCountInString(text[:at]) + 1
	if at == len(text) {
		return fmt.Sprintf("column %d, at the end", column)
	}
	const excerpt = 16 // bytes
	rest := text[at:]
	for i := range rest {
		if i >= excerpt {
			return fmt.Sprintf("column %d, at %q...", column, rest[:i])
		}
	}
	return fmt.Sprintf("column %d, at %q", column, rest)
}
