package system

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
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
	// ReleasedHeader repeats the transaction's id in all messages that the broker sends. So such a message is an
	// ordinary message if a shovel, a federation link or a client publishes the message again.
	ReleasedHeader = "x-transaction-released"
)

// Defaults and limits of transactions.
const (
	defaultCheckAfter = 6000 // milliseconds, as in RocketMQ
	defaultCheckLimit = 15
	checkLimitMax     = 1_000_000
	transactionMax    = 128 // bytes of an id
	deciderMax        = 255 // bytes of the name in DeciderHeader
)

// A TransactionName identifies a transaction in its vhost. Each user has separate ids. So no user can begin, join or
// decide another user's transaction by choosing the same id.
type TransactionName struct {
	// Owner is the OwnerName of the user who has published the messages. Owner is "" for a transaction that an earlier
	// version has stored. Such a transaction stays open to all users.
	Owner string
	ID    string
	// Atomic is true for an atomic commit, which the broker itself runs for a client. No header can name it.
	Atomic bool
}

// OwnerName returns the Owner of a user's transactions, which is normally the user's name. A name that does not fit
// into an idempotency key is shortened, and ends in a hash. The result is its own OwnerName.
func OwnerName(user string) string {
	const longest, hashed = 160, 16 // bytes
	if len(user) <= longest {
		return user
	}
	sum := sha256.Sum256([]byte(user))
	return fmt.Sprintf("%s#%x", strings.ToValidUTF8(user[:longest-1-2*hashed], ""), sum[:hashed])
}

// nameOf returns the transaction of a message or control message.
func nameOf(m *amqp.Message) TransactionName {
	if id := m.Annotations().Get(amqp.AnnotationCommit); id != "" {
		return TransactionName{dedup.OwnerOf(m), id, true}
	}
	return TransactionName{dedup.OwnerOf(m), string(amqp.Headers(m.Header).Text(amqp.TransactionHeader, nil)), false}
}

// key returns the key of n in maps. The key is not stored. The hash is cryptographic, because a collision would let a
// user reach another user's transaction.
func (n TransactionName) key() dedup.Digest {
	var scratch [2 * transactionMax]byte
	text := append(scratch[:0], 0)
	if n.Atomic {
		text[0] = 1
	}
	text = binary.AppendUvarint(text, uint64(len(n.Owner)))
	sum := sha256.Sum256(append(append(text, n.Owner...), n.ID...))
	return dedup.ReadDigest(&amqp.Cursor{Rest: sum[:]})
}

// options are the headers of a transactional message that concern its transaction.
type options struct {
	id      string
	decider string // "": none
	after   int64  // milliseconds
	limit   uint32
	atomic  bool // see TransactionName; the other fields except id are zero
}

// optionsOf parses the headers of a transactional message. The error is for the client.
func optionsOf(headers amqp.RawTable) (t options, err error) {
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
	t.after = number(CheckAfterHeader, defaultCheckAfter, amqp.MaxExpiration)
	t.limit = uint32(number(CheckLimitHeader, defaultCheckLimit, checkLimitMax))
	return t, err
}

func errHeader(name, expected string, args ...any) error {
	expected = fmt.Sprintf(expected, args...)
	return amqp.Errorf(amqp.PreconditionFailed, "invalid header '%s': expected %s", name, expected)
}

// IsPrepared reports whether a message has to wait for a decision. The headers of such a message are validated. The
// error is for the client.
func IsPrepared(headers amqp.RawTable) (bool, error) {
	var scratch [amqp.TextMax]byte
	_, _, hasID := headers.Lookup(amqp.TransactionHeader)
	if !hasID || string(headers.Text(PhaseHeader, scratch[:0])) != "prepare" {
		return false, nil // many applications use the id alone, for tracing
	}
	if _, _, has := headers.Lookup(ReleasedHeader); has &&
		bytes.Equal(headers.Text(ReleasedHeader, nil), headers.Text(amqp.TransactionHeader, nil)) {
		return false, nil // its headers need not be valid: it may come from another kind of broker
	}
	_, err := optionsOf(headers)
	return err == nil, err
}

// NewPrepared returns the message to publish to the queue of transactions for m, with one reference for the caller.
// IsPrepared must be true for m. owner is the OwnerName of the user who publishes m.
func NewPrepared(m *amqp.Message, owner string) *amqp.Message {
	id := amqp.Headers(m.Header).Text(amqp.TransactionHeader, nil)
	header := amqp.AppendHeaderWithText(nil, m.Header, ReleasedHeader, id)
	prepared, _ := m.Derive(m.Address, header) // the header is valid
	prepared.SetAnnotations(m.Annotations().Without(amqp.AnnotationCommit))
	newPreparedKey().PutOwned(prepared, owner)
	return Tight(prepared)
}

// newPreparedKey returns an idempotency key that no other message has.
func newPreparedKey() dedup.Key {
	return dedup.Key{
		Kind: dedup.Transactional, ID: dedup.Digest{Hi: rand.Uint64(), Lo: rand.Uint64()},
		Scope: dedup.TransactionScope, Size: dedup.KeyWindow,
	}
}

// Tight takes over the reference to a new message, and returns the message in a buffer of about the same size. The
// smallest pooled buffer has 4 KiB. With such buffers, an inbox full of decisions would take sixty times its limit.
func Tight(m *amqp.Message) *amqp.Message {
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
	// By is the user who decides, if the transaction has to name that user in DeciderHeader. By is "" for the owner and
	// for an administrator.
	By string
}

// ParseDecision returns the contents of a client's decision. Owner is "" if the client has named no owner. The error is
// for the client.
func ParseDecision(headers amqp.RawTable) (Decision, error) {
	t, err := optionsOf(headers)
	decision := string(headers.Text(PhaseHeader, nil))
	if err == nil && decision != "commit" && decision != "rollback" {
		err = errHeader(PhaseHeader, "'commit' or 'rollback'")
	}
	name := TransactionName{Owner: string(headers.Text(OwnerHeader, nil)), ID: t.id}
	return Decision{TransactionName: name, Commit: decision == "commit"}, err
}

// NewDecision returns the message to publish to the queue of transactions for a decision. The caller gets one
// reference. A confirm for the message means that the decision is durable.
func NewDecision(d Decision) *amqp.Message {
	if d.Commit {
		return decisionMessage(d.TransactionName, dedup.Commit, d.By)
	}
	return decisionMessage(d.TransactionName, dedup.Rollback, d.By)
}

// decisionMessage returns the control message of a decision. In a publish, decider is Decision.By. In the log, decider
// is the transaction's decider. So that user may repeat the decision after a restart too.
func decisionMessage(name TransactionName, decision dedup.Kind, decider string) *amqp.Message {
	if decider == "" {
		return controlMessage(decision, "", name)
	}
	return controlMessage(decision, "", name, amqp.Field{Name: DeciderHeader, Value: decider})
}

func deciderOf(m *amqp.Message) string {
	return string(amqp.Headers(m.Header).Text(DeciderHeader, nil))
}

// controlMessage returns a message of the broker's own about a transaction, for the default exchange.
func controlMessage(kind dedup.Kind, key string, name TransactionName, more ...amqp.Field) *amqp.Message {
	headers := append(amqp.Table{{Name: amqp.TransactionHeader, Value: name.ID}}, more...)
	m := amqp.Compose("", key, &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}, nil)
	idKey := dedup.Key{Kind: kind}
	if kind == dedup.Check {
		idKey.ID = dedup.DigestOf(m.Header)
	}
	if name.Atomic {
		m.SetAnnotations(m.Annotations().With(amqp.AnnotationCommit, name.ID))
	}
	idKey.PutOwned(m, name.Owner)
	return Tight(m)
}

// NewCheckReceipt returns the message to publish to the queue of transactions when a check has reached a consumer, with
// one reference for the caller. See queue.OwnerOptions.CheckDelivered.
func NewCheckReceipt(m *amqp.Message) *amqp.Message {
	count, _ := amqp.Headers(m.Header).Count(CheckCountHeader)
	return controlMessage(dedup.CheckReceipt, "", nameOf(m), amqp.Field{Name: CheckCountHeader, Value: count})
}

// RefusalError returns the error for a client whose message or decision for the transaction id is refused.
func RefusalError(r queue.Refusal, id string) *amqp.Error {
	why := "is unknown: it has no messages, is another user's, or was decided too long ago"
	switch r {
	case queue.WasCommitted:
		why = "is already committed"
	case queue.WasRolledBack:
		why = "is already rolled back"
	case queue.WasGivenUp:
		why = "was given up, and its messages were dead-lettered"
	case queue.TooMany:
		why = "cannot grow: the user's transactions have used up their share of memory"
	case queue.NotDecider:
		why = "is another user's, and its header " + DeciderHeader + " does not name this user"
	}
	return amqp.Errorf(amqp.PreconditionFailed, "transaction '%s' %s", id, why)
}

// Properties returns the properties with which a client publishes d.
func (d Decision) Properties() *amqp.Properties {
	phase := "rollback"
	if d.Commit {
		phase = "commit"
	}
	headers := amqp.Table{{Name: amqp.TransactionHeader, Value: d.ID}, {Name: PhaseHeader, Value: phase}}
	if d.Owner != "" {
		headers = append(headers, amqp.Field{Name: OwnerHeader, Value: OwnerName(d.Owner)})
	}
	return &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}
}

// DecisionMax is the maximum size of a decision's properties and body, in bytes. Alarms do not block decisions, so they
// must be small.
const DecisionMax = 16 << 10

// ErrLargeDecision returns the error for a decision of more than DecisionMax bytes.
func ErrLargeDecision(bytes int) *amqp.Error {
	return amqp.Errorf(amqp.PreconditionFailed,
		"a decision of %d bytes is larger than the maximum of %d: it needs no body", bytes, DecisionMax)
}
