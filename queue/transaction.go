package queue

import (
	"bytes"
	"container/list"
	"fmt"
	"math/rand/v2"

	"github.com/warrenmq/warren/amqp"
)

// Headers of transactional messages, besides amqp.TransactionHeader.
const (
	DecisionHeader   = "x-transaction" // of a decision: commit or rollback
	CheckAfterHeader = "x-check-after" // milliseconds until each check
	CheckLimitHeader = "x-check-limit" // checks before the transaction is given up
	CheckCountHeader = "x-check-count" // of a check: its number, from 1
	// ReleasedHeader repeats the transaction's id in all messages that the broker sends. They are ordinary messages if
	// a shovel, a federation link or a client publishes them again.
	ReleasedHeader = "x-transaction-released"
)

// Defaults and limits of transactions.
const (
	checkAfterElse = 6000 // milliseconds, as in RocketMQ
	checkLimitElse = 15
	checkLimitMax  = 1_000_000
	transactionMax = 128 // bytes of an id
)

// terms are the headers of a transactional message that concern its transaction.
type terms struct {
	id    string
	after int64 // milliseconds
	limit uint32
}

// termsOf parses the headers of a transactional message. The error is for the client.
func termsOf(headers amqp.RawTable) (t terms, err error) {
	id := headers.Text(amqp.TransactionHeader, nil)
	if len(id) == 0 || len(id) > transactionMax {
		return t, errHeader(amqp.TransactionHeader, "a text or number of 1 to %d bytes", transactionMax)
	}
	number := func(name string, otherwise, most int64) int64 {
		if _, _, has := headers.Lookup(name); !has {
			return otherwise
		}
		n, ok := headers.Count(name)
		if !ok || n < 1 || n > most {
			err = errHeader(name, "a whole number from 1 to %d", most)
		}
		return n
	}
	t.id = string(id)
	t.after = number(CheckAfterHeader, checkAfterElse, amqp.MaxExpiration)
	t.limit = uint32(number(CheckLimitHeader, checkLimitElse, checkLimitMax))
	return t, err
}

func errHeader(name, expected string, args ...any) error {
	expected = fmt.Sprintf(expected, args...)
	return amqp.Errorf(amqp.PreconditionFailed, "invalid header '%s': expected %s", name, expected)
}

// IsHalf reports whether a message with amqp.TransactionHeader has to wait for a decision, and validates its headers.
// The error is for the client.
func IsHalf(headers amqp.RawTable) (bool, error) {
	if _, _, has := headers.Lookup(ReleasedHeader); has &&
		bytes.Equal(headers.Text(ReleasedHeader, nil), headers.Text(amqp.TransactionHeader, nil)) {
		return false, nil // its headers need not be valid: it may come from another kind of broker
	}
	_, err := termsOf(headers)
	return err == nil, err
}

// NewHalf returns the message to publish to the queue of transactions for m, with one reference for the caller. IsHalf
// must be true for m.
func NewHalf(m *amqp.Message) *amqp.Message {
	id := amqp.Headers(m.Header).Text(amqp.TransactionHeader, nil)
	half, _ := m.Derive(m.Address, amqp.AppendHeaderWithText(nil, m.Header, ReleasedHeader, id)) // the header is valid
	half.Hide(m.Hidden())
	stamp{kind: committed, id: digest{rand.Uint64(), rand.Uint64()}, scope: txScope, size: stampWindow}.put(half, nil)
	return tight(half)
}

// tight takes over the reference to a new message, and returns it in a buffer of about its size. The smallest pooled
// buffer has 4 KiB, so an inbox full of decisions would take sixty times its limit.
func tight(m *amqp.Message) *amqp.Message {
	if m.Footprint() > 1<<10 {
		return m
	}
	defer m.Release(1)
	b := amqp.TightBuffer(m.Footprint())
	return m.CopyTo(b, b.Bytes())
}

// ParseDecision returns the contents of a client's decision. The error is for the client.
func ParseDecision(headers amqp.RawTable) (id string, commit bool, err error) {
	t, err := termsOf(headers)
	verdict := string(headers.Text(DecisionHeader, nil))
	if err == nil && verdict != "commit" && verdict != "rollback" {
		err = errHeader(DecisionHeader, "'commit' or 'rollback'")
	}
	return t.id, verdict == "commit", err
}

// NewDecision returns the message to publish to the queue of transactions for a decision, with one reference for the
// caller. Its confirm means that the decision is durable.
func NewDecision(id string, commit bool) *amqp.Message {
	if commit {
		return notice(commits, "", id)
	}
	return notice(rollsBack, "", id)
}

// notice returns a message of the broker's own about a transaction, for the default exchange.
func notice(kind stampKind, key, id string, more ...amqp.Field) *amqp.Message {
	headers := append(amqp.Table{{Name: amqp.TransactionHeader, Value: id}}, more...)
	m := amqp.Compose("", key, &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}, nil)
	st := stamp{kind: kind}
	if kind == check {
		st.id = digestOf(m.Header)
	}
	st.put(m, nil)
	return tight(m)
}

// A CheckOwner is an Owner whose queues may get the checks of transactions.
type CheckOwner interface {
	// Checked publishes receipt, which is borrowed, to the queue of transactions: a check has reached a consumer.
	Checked(receipt *amqp.Message)
}

// reportCheck notifies the owner that a session gets m, if that is a check. A delivery to another node may still be
// lost, so that node reports it.
func (q *Queue) reportCheck(to Session, m *amqp.Message) {
	if m.Features&amqp.Transactional != 0 {
		q.reportIfCheck(to, m)
	}
}

// reportIfCheck is the slow path of reportCheck.
func (q *Queue) reportIfCheck(to Session, m *amqp.Message) {
	_, far := to.(*Guest)
	owner, ok := q.owner.(CheckOwner)
	if far || !ok || m.Size > 0 || stampOf(m).kind != check {
		return
	}
	headers := amqp.Headers(m.Header)
	count, _ := headers.Count(CheckCountHeader)
	id := string(headers.Text(amqp.TransactionHeader, nil))
	receipt := notice(received, "", id, amqp.Field{Name: CheckCountHeader, Value: count})
	owner.Checked(receipt)
	receipt.Release(1)
}

// A Refusal is the reason why the queue of transactions refuses a decision or a message.
type Refusal uint8

// The reasons. The values are sent to other nodes.
const (
	Unknown Refusal = iota + 1
	WasCommitted
	WasRolledBack
	WasGivenUp
	TooMany
)

// Err returns the error for the client.
func (r Refusal) Err(id string) *amqp.Error {
	why := "is unknown: it has no messages, or was decided too long ago"
	switch r {
	case WasCommitted:
		why = "is already committed"
	case WasRolledBack:
		why = "is already rolled back"
	case WasGivenUp:
		why = "was given up, and its messages were dead-lettered"
	case TooMany:
		why = "cannot grow: the vhost has too many transactions"
	}
	return amqp.Errorf(amqp.PreconditionFailed, "transaction '%s' %s", id, why)
}

// An Appellant is a Publisher that wants to know the reason for a refusal.
type Appellant interface {
	Publisher
	// Refused replaces Confirmed for a publish that is refused with a reason.
	Refused(seq uint64, why Refusal)
}

// refuseFor refuses a publish with a reason.
func (out *effects) refuseFor(ev *Event, why Refusal) {
	if a, ok := ev.from.(Appellant); ok {
		a.Refused(ev.seq, why)
	} else {
		out.refuse(ev)
	}
}

// A transaction is the messages of one id, from the first publish until all of them have left the log.
type transaction struct {
	terms
	key     digest
	replyTo string
	began   int64    // Unix milliseconds
	halves  []uint64 // numbers of its stored messages
	bytes   int64    // of their bodies
	place   *list.Element

	unstored int       // its messages that wait for the log
	verdict  stampKind // commits, rollsBack or givesUp, from the moment at which a decision is appended; else 0
	deciding int       // its decisions that wait for the log
	spoilt   uint64    // commits up to this record fail, because they were sent before a message was refused

	checks  uint32 // that have reached a consumer
	resends uint8  // of the next check
	due     int64  // of the next check, Unix milliseconds

	decision uint64    // number of its stored decision
	routed   int       // halves that have been routed after the decision
	left     int       // halves that are not settled yet
	waiting  []confirm // for decisions: sent when all halves are routed
}

// A Transaction describes an undecided transaction.
type Transaction struct {
	ID         string
	Began      int64 // arrival of its first message, Unix milliseconds
	Messages   int
	Bytes      int64 // of bodies
	ReplyTo    string
	Checks     int // that have reached a consumer
	CheckLimit int
	CheckAfter int64 // milliseconds
}

// TransactionStats are the statistics of a queue of transactions, on the node that serves it.
type TransactionStats struct {
	Undecided         int
	UndecidedMessages int
	Oldest            int64 // when the oldest undecided one began, Unix milliseconds; 0: there is none
	Releasing         int   // messages of decided ones that are not in all their queues yet
	Remembered        int   // decisions

	Committed, RolledBack, GivenUp, Checks uint64 // since this node's start
}

// Undecided returns at most n undecided transactions, oldest first. If id is not "", it returns only that one. The
// queue must have the task Transact, and be served by this node.
func (q *Queue) Undecided(id string, n int) (found []Transaction, err error) {
	err = q.here(func(int64) {
		h := q.rules.(*transactions)
		first := h.undecided.Front()
		if id != "" {
			if first, n = nil, 1; h.open[digestOf([]byte(id))] != nil {
				first = h.open[digestOf([]byte(id))].place
			}
		}
		for e := first; e != nil && len(found) < n; e = e.Next() {
			t := e.Value.(*transaction)
			found = append(found,
				Transaction{t.id, t.began, len(t.halves), t.bytes, t.replyTo, int(t.checks), int(t.limit), t.after})
		}
	})
	return found, err
}
