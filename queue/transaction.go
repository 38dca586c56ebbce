package queue

import (
	"bytes"
	"container/list"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// Headers of transactional messages, besides amqp.TransactionHeader.
const (
	PhaseHeader      = "x-transaction" // prepare for a message that waits; commit or rollback for a decision
	CheckAfterHeader = "x-check-after" // milliseconds until each check
	CheckLimitHeader = "x-check-limit" // checks before the transaction is given up
	CheckCountHeader = "x-check-count" // of a check: its number, from 1
	// OwnerHeader names the user who owns the transaction: in a check, and in a decision by another user.
	OwnerHeader = "x-transaction-owner"
	// DeciderHeader names a user who may decide the transaction besides its owner.
	DeciderHeader = "x-transaction-decider"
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
	deciderMax     = 255 // bytes of the name in DeciderHeader
)

// A TransactionName identifies a transaction in its vhost. Each user has ids of their own, so no user can begin, join
// or decide the transaction of another by choosing the same id.
type TransactionName struct {
	// Owner is the OwnerName of the user who has published the messages. It is "" for a transaction that an earlier
	// version has stored. Such a transaction is open to all users, as it was when it began.
	Owner string
	ID    string
}

// OwnerName returns the Owner of a user's transactions. That is the user's name, unless the name does not fit into a
// stamp: then it is its beginning and a hash. The result is its own OwnerName.
func OwnerName(user string) string {
	const longest, hashed = 160, 16 // bytes
	if len(user) <= longest {
		return user
	}
	sum := sha256.Sum256([]byte(user))
	return fmt.Sprintf("%s#%x", strings.ToValidUTF8(user[:longest-1-2*hashed], ""), sum[:hashed])
}

// nameOf returns the transaction of a message or notice.
func nameOf(m *amqp.Message) TransactionName {
	return TransactionName{ownerOf(m), string(amqp.Headers(m.Header).Text(amqp.TransactionHeader, nil))}
}

// key returns the key of n in maps. It is not stored. The hash is cryptographic because a user who could construct a
// collision would reach another's transaction.
func (n TransactionName) key() digest {
	var scratch [2 * transactionMax]byte
	text := binary.AppendUvarint(scratch[:0], uint64(len(n.Owner)))
	sum := sha256.Sum256(append(append(text, n.Owner...), n.ID...))
	return readDigest(&amqp.Cursor{Rest: sum[:]})
}

// terms are the headers of a transactional message that concern its transaction.
type terms struct {
	id      string
	decider string // "": none
	after   int64  // milliseconds
	limit   uint32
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
	t.id, t.decider = string(id), string(headers.Text(DeciderHeader, nil))
	if _, _, has := headers.Lookup(DeciderHeader); has && (t.decider == "" || len(t.decider) > deciderMax) {
		t.decider, err = "", errHeader(DeciderHeader, "a user's name of 1 to %d bytes", deciderMax)
	}
	t.after = number(CheckAfterHeader, checkAfterElse, amqp.MaxExpiration)
	t.limit = uint32(number(CheckLimitHeader, checkLimitElse, checkLimitMax))
	return t, err
}

func errHeader(name, expected string, args ...any) error {
	expected = fmt.Sprintf(expected, args...)
	return amqp.Errorf(amqp.PreconditionFailed, "invalid header '%s': expected %s", name, expected)
}

// IsHalf reports whether a message has to wait for a decision, and validates its headers if so.
// The error is for the client.
func IsHalf(headers amqp.RawTable) (bool, error) {
	var scratch [amqp.TextMax]byte
	_, _, hasID := headers.Lookup(amqp.TransactionHeader)
	if !hasID || string(headers.Text(PhaseHeader, scratch[:0])) != "prepare" {
		return false, nil // many applications use the id alone, for tracing
	}
	if _, _, has := headers.Lookup(ReleasedHeader); has &&
		bytes.Equal(headers.Text(ReleasedHeader, nil), headers.Text(amqp.TransactionHeader, nil)) {
		return false, nil // its headers need not be valid: it may come from another kind of broker
	}
	_, err := termsOf(headers)
	return err == nil, err
}

// NewHalf returns the message to publish to the queue of transactions for m, with one reference for the caller. IsHalf
// must be true for m. owner is the OwnerName of the user who publishes m.
func NewHalf(m *amqp.Message, owner string) *amqp.Message {
	id := amqp.Headers(m.Header).Text(amqp.TransactionHeader, nil)
	half, _ := m.Derive(m.Address, amqp.AppendHeaderWithText(nil, m.Header, ReleasedHeader, id)) // the header is valid
	half.SetAnnotations(m.Annotations())
	st := stamp{kind: committed, id: digest{rand.Uint64(), rand.Uint64()}, scope: txScope, size: stampWindow}
	st.putOwned(half, owner)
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

// A Decision commits or rolls back a transaction.
type Decision struct {
	TransactionName
	Commit bool
	// By is the user who decides, if the transaction has to name that user in DeciderHeader. It is "" for the owner and
	// for an administrator.
	By string
}

// ParseDecision returns the contents of a client's decision. Its Owner is "" if the client has named none. The error is
// for the client.
func ParseDecision(headers amqp.RawTable) (Decision, error) {
	t, err := termsOf(headers)
	verdict := string(headers.Text(PhaseHeader, nil))
	if err == nil && verdict != "commit" && verdict != "rollback" {
		err = errHeader(PhaseHeader, "'commit' or 'rollback'")
	}
	name := TransactionName{string(headers.Text(OwnerHeader, nil)), t.id}
	return Decision{TransactionName: name, Commit: verdict == "commit"}, err
}

// NewDecision returns the message to publish to the queue of transactions for a decision, with one reference for the
// caller. Its confirm means that the decision is durable.
func NewDecision(d Decision) *amqp.Message {
	if d.Commit {
		return verdictOn(d.TransactionName, commits, d.By)
	}
	return verdictOn(d.TransactionName, rollsBack, d.By)
}

// verdictOn returns the notice of a decision. In a publish decider is Decision.By. In the log it is the transaction's
// decider, who may repeat the decision after a restart too.
func verdictOn(name TransactionName, verdict stampKind, decider string) *amqp.Message {
	if decider == "" {
		return notice(verdict, "", name)
	}
	return notice(verdict, "", name, amqp.Field{Name: DeciderHeader, Value: decider})
}

func deciderOf(m *amqp.Message) string {
	return string(amqp.Headers(m.Header).Text(DeciderHeader, nil))
}

// notice returns a message of the broker's own about a transaction, for the default exchange.
func notice(kind stampKind, key string, name TransactionName, more ...amqp.Field) *amqp.Message {
	headers := append(amqp.Table{{Name: amqp.TransactionHeader, Value: name.ID}}, more...)
	m := amqp.Compose("", key, &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}, nil)
	st := stamp{kind: kind}
	if kind == check {
		st.id = digestOf(m.Header)
	}
	st.putOwned(m, name.Owner)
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
	_, far := to.(*Peer)
	owner, ok := q.owner.(CheckOwner)
	if far || !ok || m.Size > 0 || stampOf(m).kind != check {
		return
	}
	count, _ := amqp.Headers(m.Header).Count(CheckCountHeader)
	receipt := notice(received, "", nameOf(m), amqp.Field{Name: CheckCountHeader, Value: count})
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
	NotDecider
)

// Err returns the error for the client.
func (r Refusal) Err(id string) *amqp.Error {
	why := "is unknown: it has no messages, is another user's, or was decided too long ago"
	switch r {
	case WasCommitted:
		why = "is already committed"
	case WasRolledBack:
		why = "is already rolled back"
	case WasGivenUp:
		why = "was given up, and its messages were dead-lettered"
	case TooMany:
		why = "cannot grow: the user's transactions have used up their share of memory"
	case NotDecider:
		why = "is another user's, and its header " + DeciderHeader + " does not name this user"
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
func (out *Effects) refuseFor(ev *Event, why Refusal) {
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
	account *account // of its owner
	cost    int64    // bytes that are charged to the account
	replyTo string
	began   int64    // Unix milliseconds
	halves  []uint64 // numbers of its stored messages
	bytes   int64    // of their bodies

	place, ownPlace *list.Element // among the undecided ones of the queue, and of the account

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

func (t *transaction) name() TransactionName { return TransactionName{t.account.owner, t.id} }

// A Transaction describes an undecided transaction.
type Transaction struct {
	TransactionName
	Decider    string // see DeciderHeader
	Began      int64  // arrival of its first message, Unix milliseconds
	Deadline   int64  // when it is given up at the latest, Unix milliseconds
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
	Charged           int64 // bytes of memory that count against the TransactionLimits

	Committed, RolledBack, GivenUp, Checks uint64 // since this node's start
	Refused                                uint64 // messages for which there was no memory, since this node's start
}

// A TransactionFilter selects undecided transactions.
type TransactionFilter struct {
	Owner string // "": all
	Until int64  // the latest beginning, Unix milliseconds; 0: any
}

// Undecided returns at most n of the undecided transactions that f selects, oldest first. The queue must have the task
// Transact, and be served by this node. The same holds for the next two methods.
func (q *Queue) Undecided(f TransactionFilter, n int) (found []Transaction, err error) {
	err = q.here(func(int64) {
		h := q.engine.(*transactions)
		all := &h.undecided
		if f.Owner != "" {
			if h.accounts[f.Owner] == nil {
				return
			}
			all = &h.accounts[f.Owner].undecided
		}
		for e := all.Front(); e != nil && len(found) < n; e = e.Next() {
			t := e.Value.(*transaction)
			if f.Until != 0 && t.began > f.Until {
				return
			}
			found = append(found, h.describe(t))
		}
	})
	return found, err
}

// Transaction returns a transaction. ok is false if it is unknown or decided.
func (q *Queue) Transaction(name TransactionName) (found Transaction, ok bool, err error) {
	err = q.here(func(int64) {
		h := q.engine.(*transactions)
		if t := h.open[name.key()]; t != nil && t.place != nil {
			found, ok = h.describe(t), true
		}
	})
	return found, ok, err
}

// TransactionOwners returns the owners of the transactions with an id, undecided or remembered, in no order.
func (q *Queue) TransactionOwners(id string) (owners []string, err error) {
	err = q.here(func(int64) {
		h := q.engine.(*transactions)
		for owner := range h.accounts {
			if h.knows(TransactionName{owner, id}) {
				owners = append(owners, owner)
			}
		}
	})
	return owners, err
}

func (h *transactions) describe(t *transaction) Transaction {
	return Transaction{
		TransactionName: t.name(), Decider: t.decider, Began: t.began, Deadline: h.timeoutOf(t),
		Messages: len(t.halves), Bytes: t.bytes,
		ReplyTo: t.replyTo, Checks: int(t.checks), CheckLimit: int(t.limit), CheckAfter: t.after,
	}
}
