package system

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// A Relay is the part of an engine that passes messages of its log on to their queues, to each queue once. It is the
// engine of transactions, to which each message is a committed transaction of its own. The engine that embeds a Relay
// replaces Publish, Committed and Recover, and decides which messages count. Only the queue's runner may use a Relay.
type Relay struct{ *transactions }

// NewRelay returns the Relay of a queue with a queue.Storage and a durable queue.Config. Of owner only Route and
// NoMemory are called.
func NewRelay(host queue.Host, owner TransactionOwner, limits *TransactionLimits) Relay {
	return Relay{Transact(owner, limits)(host).(*transactions)}
}

// NewRelayed returns a copy of m with one reference, and the idempotency key that the caller must give the copy.
func NewRelayed(m *amqp.Message) (*amqp.Message, dedup.Key) {
	key := newPreparedKey()
	key.Scope = dedup.RelayScope
	return annotatable(m), key
}

// A Charge is memory that counts towards a user's share, like that of a transaction. The zero Charge has no user.
type Charge struct {
	account *account
	bytes   int64
}

// Owner returns the OwnerName of the user.
func (c *Charge) Owner() string { return c.account.owner }

// Charge moves c to a user, and gives it a positive size.
func (r Relay) Charge(c *Charge, owner string, bytes int64) {
	if c.account == nil || c.account.owner != owner {
		r.Refund(c)
		c.account = r.account(owner)
	}
	r.charge(c.account, bytes-c.bytes)
	c.bytes = bytes
}

// Refund makes c zero.
func (r Relay) Refund(c *Charge) {
	if c.account != nil {
		r.charge(c.account, -c.bytes)
		*c = Charge{}
	}
}

// Admits reports whether the user of c may add a message.
func (r Relay) Admits(c *Charge) bool { return r.admits(c.account) }

// ReportFull counts a message that Admits has refused. TransactionOwner.NoMemory gets name as the ID.
func (r Relay) ReportFull(now int64, c *Charge, name string) {
	r.limits.Memory.Count()
	r.noMemory.add(now, Transaction{Owner: c.Owner(), ID: name})
}

// An Accepted is a committed message that waits for Route.
type Accepted struct{ t *transaction }

// Seq returns the number of the message's record.
func (a Accepted) Seq() uint64 { return a.t.decisionSeq }

// Accept takes over the committed record seq, a message from NewRelayed. *inLog, unless inLog is nil, counts the
// message until it has left the log. m saves a read, is borrowed, and may be nil.
func (r Relay) Accept(owner string, seq uint64, m *amqp.Message, inLog *int) Accepted {
	t := &transaction{
		key: dedup.Digest{Lo: seq}, account: r.account(owner), inLog: inLog,
		prepared: []uint64{seq}, decision: dedup.Commit, decisionSeq: seq, left: 1,
	}
	if inLog != nil {
		*inLog++
	}
	r.chargeFor(t, transactionCost+preparedCost)
	r.open[t.key] = t
	r.stats.Releasing++
	if m != nil && r.hasRoom() {
		m.Retain(1)
		r.keep(seq, m)
	}
	return Accepted{t}
}

// Route lets a message go to its queues. The messages of one user must come in the order of the log.
func (r Relay) Route(a Accepted) { r.enqueue(a.t) }

// TakeOutcome applies the outcome of e and reports true, if e is a record of the Relay's own.
func (r Relay) TakeOutcome(now int64, e *queue.LogEntry, ok bool) bool {
	own := dedup.KeyOf(e.Message).Kind == dedup.Checkpoint
	if own {
		r.checkpointStored(now, e.Seq, ok)
	}
	return own
}

// Load is for Recover. It passes each record but its own to read, and then calls replay. replay must Route the
// messages that the previous leader may have routed, and no others.
func (r Relay) Load(now int64, read func(*queue.LogEntry), replay func()) {
	r.log.Recover()
	r.routes = map[uint64]uint32{}
	r.log.Scan(func(e *queue.LogEntry) {
		if dedup.KeyOf(e.Message).Kind == dedup.Checkpoint {
			r.recoverRecord(now, e, nil)
			return
		}
		if e.Deliveries&fingerprinted != 0 {
			r.routes[e.Seq] = e.Deliveries
		}
		read(e)
	})
	replay()
	r.enqueueRecovered()
}

// Resume causes another batch.
func (r Relay) Resume() { r.resume() }

// isRelayed reports whether a record is from NewRelayed.
func isRelayed(m *amqp.Message) bool {
	key := dedup.KeyOf(m)
	return key.Kind == dedup.Transactional && key.Scope == dedup.RelayScope
}

// NewDirect returns a copy of m that a Proxy never repeats to a leader which could store it twice. The caller gets one
// reference, and publishes the copy straight to its queues. node distinguishes this node from the cluster's others. now
// is in Unix milliseconds.
func NewDirect(m *amqp.Message, node uint64, now int64) *amqp.Message {
	key := newPreparedKey()
	key.Kind, key.Scope, key.Expires = dedup.Direct, dedup.RelayScope+1+node, now+2*queue.RepeatDirect
	direct := annotatable(m)
	key.Put(direct, nil)
	return direct
}
