package system

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// checkpoints is the part of transactions that stores how far each queue has got. A message stays in the log until the
// slowest queue has the message. The faster queues remember only dedup.KeyWindow idempotency keys. So without a
// checkpoint, the next leader would deliver old messages to the faster queues again.
//
// Sending pauses before the keys would no longer reach back to the stored checkpoint. The record of a checkpoint also
// makes the earlier settlements durable.
type checkpoints struct {
	passed   uint64 // counts the messages that have left the fronts of the destinations
	covering uint64 // passed when the last checkpoint was appended
	covered  uint64 // covering of the last stored checkpoint
	dueAt    int64  // of the next checkpoint, Unix milliseconds; 0: only passed decides

	live, uncommitted uint64 // numbers of the stored record, and of the uncommitted record; 0: none

	previous storedCheckpoint  // found by Recover
	routes   map[uint64]uint32 // found by Recover: the fingerprints of the messages that are not routed yet
}

// A storedCheckpoint is the contents of a checkpoint's record. An owner is left out if all routed messages of the owner
// are settled.
type storedCheckpoint struct {
	byOwner map[string]checkpoint
	all     checkpoint // in the record of an earlier version, which routed all messages in the order of the decisions
}

func (c *storedCheckpoint) of(a *account) checkpoint {
	if c.byOwner == nil {
		return c.all
	}
	return c.byOwner[a.owner]
}

// A checkpoint states that the queues have all messages of an owner up to front, except for those in behind.
type checkpoint struct {
	front  position
	behind map[uint64]position // the first message that a queue lacks, by its NameDigest
}

// A position is the place of a message in its owner's order of release. Positions are the same on all nodes.
type position struct{ decisionSeq, message uint64 } // the numbers of both records

func (p position) before(o position) bool {
	return cmp.Or(cmp.Compare(p.decisionSeq, o.decisionSeq), cmp.Compare(p.message, o.message)) < 0
}

func (p position) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, p.decisionSeq), p.message)
}

func readPosition(r *amqp.Cursor) position { return position{r.Uvarint(), r.Uvarint()} }

// byOwners is the first byte of a checkpoint's record. Records of earlier versions begin with the number of a decision,
// which is never 0.
const byOwners = 0

// parseCheckpoint returns the zero value for a body that is not valid.
func parseCheckpoint(body []byte) (c storedCheckpoint) {
	r := amqp.Cursor{Rest: body}
	if len(body) > 0 && body[0] == byOwners {
		r.Octet()
		c.byOwner = map[string]checkpoint{}
		for len(r.Rest) > 0 && !r.Bad {
			owner := string(r.Take(r.Uvarint()))
			c.byOwner[owner] = readCheckpoint(&r, r.Take(r.Uvarint()))
		}
	} else {
		c.all = readCheckpoint(&r, body)
	}
	if r.Bad {
		return storedCheckpoint{}
	}
	return c
}

// readCheckpoint parses a part of a record. It sets record.Bad if the part is not valid.
func readCheckpoint(record *amqp.Cursor, part []byte) checkpoint {
	r := amqp.Cursor{Rest: part}
	c := checkpoint{readPosition(&r), map[uint64]position{}}
	for len(r.Rest) > 0 && !r.Bad {
		name, first := r.Uvarint(), readPosition(&r)
		if other, twice := c.behind[name]; !twice || first.before(other) { // see NameDigest
			c.behind[name] = first
		}
	}
	record.Bad = record.Bad || r.Bad
	return c
}

// has reports whether a queue had the message at a position.
func (c *checkpoint) has(q *queue.Queue, at position) bool {
	first, behind := c.behind[NameDigest(q)]
	return !c.front.before(at) && (!behind || at.before(first))
}

// NameDigest identifies a queue of the vhost on all nodes. A rename does not change the digest, so a renamed queue may
// share its digest with a newer queue. The queue that is further behind then counts for both.
func NameDigest(q *queue.Queue) uint64 {
	cfg := q.Config()
	d := dedup.DigestOf([]byte(cmp.Or(cfg.FirstName, cfg.Name)))
	switch q.Engine().(type) {
	case *exchange, *transactions, *delayed: // named after an exchange, and an ordinary queue may have the same name
		return d.Hi
	}
	return d.Lo
}

// fingerprinted is set in each fingerprint, and in no number of checks.
const fingerprinted = 1 << 31

// fingerprint returns the delivery count for a message with several destinations. A checkpoint holds for the message
// only if the next leader computes the same fingerprint. A different fingerprint has two possible causes. The message
// may have new destinations. Or the write of the earlier decision may have failed.
func fingerprint(decision uint64, to []*queue.Queue) uint32 {
	if len(to) < 2 {
		return 0 // the message is settled on arrival
	}
	var sum uint64
	for _, q := range to {
		sum += NameDigest(q)
	}
	var scratch [16]byte
	return uint32(dedup.DigestOf(dedup.Digest{Hi: decision, Lo: sum}.Append(scratch[:0])).Lo) | fingerprinted
}

// remainingQueues returns the destinations in to that still lack a message. The message's fingerprint is stored as a
// side effect.
func (x *transactions) remainingQueues(a *account, at position, to []*queue.Queue) []*queue.Queue {
	a.front = at
	previous := x.previous.of(a)
	was, is := x.routes[at.message], fingerprint(at.decisionSeq, to)
	delete(x.routes, at.message)
	if len(x.routes) == 0 {
		x.routes = nil
	}
	if is != 0 && is == was {
		return slices.DeleteFunc(to, func(q *queue.Queue) bool { return previous.has(q, at) })
	}
	if !previous.front.before(at) {
		is = 0 // that checkpoint may outlive the next start, and is wrong about the new destinations
	}
	if is != was {
		x.log.SetDeliveries(at.message, is)
	}
	return to
}

// maySend reports whether the idempotency keys of a queue would still reach back to the stored checkpoint after
// forwardMax more messages.
func (c *checkpoints) maySend() bool { return c.passed-c.covered+forwardMax <= dedup.KeyWindow }

// checkpointSoon requests a checkpoint within a second.
func (c *checkpoints) checkpointSoon(now int64) { c.dueAt = cmp.Or(c.dueAt, now+RetryDelay) }

// takeCheckpoint appends a checkpoint when due. The stored checkpoint is settled once no decided message is left.
func (x *transactions) takeCheckpoint(now int64) {
	if x.stats.Releasing == 0 {
		x.replaceCheckpoint(0)
	}
	late := x.dueAt != 0 && x.dueAt <= now
	if late {
		x.dueAt = 0
	}
	switch {
	case x.passed-x.covering < forwardMax && (!late || x.stats.Releasing == 0 && x.covered == x.covering):
	case x.uncommitted != 0 || x.replaying > 0: // the previous checkpoint still knows more
		x.checkpointSoon(now)
	default:
		x.appendCheckpoint(now)
	}
}

func (x *transactions) appendCheckpoint(now int64) {
	parts := map[*account][]byte{}
	for to, d := range x.destinations {
		name := NameDigest(to)
		for a, numbers := range d.byOwner {
			if parts[a] == nil {
				parts[a] = a.front.append(nil)
			}
			seq := d.seqs[numbers[0]-d.first]
			first := position{x.routedMessages[seq].of.decisionSeq, seq}
			parts[a] = first.append(binary.AppendUvarint(parts[a], name))
		}
	}
	body := []byte{byOwners}
	for a, part := range parts {
		body = append(binary.AppendUvarint(body, uint64(len(a.owner))), a.owner...)
		body = append(binary.AppendUvarint(body, uint64(len(part))), part...)
	}
	m := amqp.Compose("", "", &amqp.Properties{}, body)
	dedup.Key{Kind: dedup.Checkpoint}.Put(m, nil)
	x.uncommitted = x.log.Append(m, now, queue.Reply{})
	m.Release(1)
	x.covering, x.dueAt = x.passed, 0
}

// checkpointStored applies the outcome of a checkpoint's record.
func (x *transactions) checkpointStored(now int64, seq uint64, ok bool) {
	if seq == x.uncommitted {
		x.uncommitted = 0
		if ok {
			x.covered = x.covering
		} else {
			x.checkpointSoon(now)
		}
	}
	if ok {
		x.replaceCheckpoint(seq)
	}
}

func (x *transactions) replaceCheckpoint(seq uint64) {
	if x.live != 0 {
		x.log.Settle(x.live, x.live)
	}
	x.live = seq
}
