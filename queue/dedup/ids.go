package dedup

import (
	"github.com/warrenmq/warren/amqp"
)

// A Rule defines how long the id in a message's x-deduplication-header is remembered. The zero Rule ignores the id.
type Rule struct {
	Queued bool  // while the message is in the queue; the other fields are 0
	Size   int   // for as many later ids, at most WindowMax
	TTL    int64 // and at most that many milliseconds; 0: no limit
	Keeps  bool  // a full window takes no new ids, rather than forget old ones; it needs a TTL
}

// TTLHeader is the header with the milliseconds for which the id of a message is remembered.
const TTLHeader = "x-cache-ttl"

// Expiry returns until when the id of a message with these headers is remembered; 0: no limit.
func (rule *Rule) Expiry(now int64, headers amqp.RawTable) int64 {
	ttl, ok := headers.Count(TTLHeader)
	if !ok {
		ttl = rule.TTL
		if ttl == 0 {
			return 0
		}
	}
	if rule.Keeps { // ids leave in order, so a longer time would keep the window full
		ttl = min(ttl, rule.TTL)
	}
	return now + min(ttl, amqp.MaxExpiration)
}

// IDs are the ids of one message. The zero value has none.
type IDs struct {
	has      idSet
	header   knownID
	producer Digest // see producerKeys
	unowned  Digest // of x-producer-id alone: earlier versions have stored the producers of all users under this key
	sequence uint64
	Key      Key // also if its kind does not make it an id
}

// An idSet tells which fields of IDs are set.
type idSet uint8

const (
	byWindow   idSet = 1 << iota // header is in the window of ownScope
	byQueued                     // header is in Index.queued
	bySequence                   // producer and sequence
	byKey                        // Key.ID is in the window of Key.Scope

	persistent = byWindow | bySequence | byKey
)

// MayHaveIDs reports whether Identify could find any id. It is false for nearly all messages.
func MayHaveIDs(m *amqp.Message) bool { return m.Features != 0 || m.Annotated() }

// HashOf returns a hash that m shares with its repetitions; 0 if m has no id. An id from the publisher comes first,
// because a publisher's repetition may get another Key.
func HashOf(m *amqp.Message) uint64 {
	var id Digest
	if m.Features&amqp.Deduplicated != 0 {
		id, _ = headerDigest(amqp.Headers(m.Header), amqp.DeduplicationHeader)
	}
	if id == (Digest{}) && m.Features&amqp.Sequenced != 0 {
		id, _ = headerDigest(amqp.Headers(m.Header), amqp.ProducerHeader)
	}
	if id == (Digest{}) {
		id = KeyOf(m).ID
	}
	if id == (Digest{}) {
		return 0
	}
	var scratch [16]byte
	return DigestOf(id.Append(scratch[:0])).Lo | 1 // the ID of a Key may be a counter
}

// Any reports whether the message has an id.
func (id *IDs) Any() bool { return id.has != 0 }

// Persistent reports whether the message has an id that outlives the message.
func (id *IDs) Persistent() bool { return id.has&persistent != 0 }

// Queued reports whether the message has an id that is remembered while the message is in the queue.
func (id *IDs) Queued() bool { return id.has&byQueued != 0 }

// Sequenced reports whether the message has a producer's sequence number.
func (id *IDs) Sequenced() bool { return id.has&bySequence != 0 }

// PrefetchMax is the most messages for one call of Store.Prefetch.
const PrefetchMax = 32

// A Parser reads the ids of messages, and caches some hashes. A nil Parser works without caches.
type Parser struct {
	producerKeys producerKeys

	// The results of Store.Prefetch. Those from next to before end are not used yet.
	messages  [PrefetchMax]*amqp.Message
	digests   [PrefetchMax]Digest // zero for a message without an id
	next, end int
	loaded    chain // keeps the compiler from dropping the loads
}

// Identify sets the zero value *id to the ids of m. expires is when m expires; 0: never.
func (p *Parser) Identify(now int64, m *amqp.Message, rule *Rule, expires int64, id *IDs) {
	id.Key = KeyOf(m)
	switch id.Key.Kind {
	case Forwarded, Transactional, Direct:
		id.has |= byKey
	case Check:
		id.has, id.header.id = byQueued, id.Key.ID
		return
	}
	// A dead letter has the ids of its original, and may well return to the queue that knows these ids: by an exchange,
	// a shovel or a client. Such a message is no publisher's retry.
	deadLetter := m.Features&amqp.DeadLettered != 0
	if m.Features&amqp.Sequenced != 0 && !deadLetter {
		p.readSequence(m, id)
	}
	if m.Features&amqp.Deduplicated == 0 || *rule == (Rule{}) {
		return
	}
	switch digest, ok := p.HeaderID(m); {
	case ok && rule.Queued:
		id.has, id.header = id.has|byQueued, knownID{digest, expires}
	case ok && !deadLetter:
		id.has, id.header = id.has|byWindow, knownID{digest, rule.Expiry(now, amqp.Headers(m.Header))}
	}
}

// readSequence adds the sequence number of m to id. A message without a user has none, because its numbers could use up
// those of any user.
func (p *Parser) readSequence(m *amqp.Message, id *IDs) {
	headers := amqp.Headers(m.Header)
	n, numbered := headers.Count(amqp.SequenceHeader)
	name, named := headerDigest(headers, amqp.ProducerHeader)
	user, known := m.User()
	if !numbered || !named || !known {
		return
	}
	id.has, id.sequence, id.unowned = id.has|bySequence, uint64(n), name
	if p == nil {
		id.producer = producerKey(user, name)
	} else {
		id.producer = p.producerKeys.key(user, name)
	}
}

// HeaderID returns the digest of the x-deduplication-header of m. ok is false if that header is missing or empty.
func (p *Parser) HeaderID(m *amqp.Message) (id Digest, ok bool) {
	if p == nil || p.next == p.end || p.messages[p.next] != m {
		return headerDigest(amqp.Headers(m.Header), amqp.DeduplicationHeader)
	}
	id = p.digests[p.next]
	p.next++
	return id, id != Digest{}
}

// prefetch implements Store.Prefetch. w is the window that will be searched for the ids.
func (p *Parser) prefetch(messages []*amqp.Message, w *window) {
	p.next, p.end = 0, copy(p.messages[:], messages)
	for i, m := range messages {
		p.digests[i], _ = headerDigest(amqp.Headers(m.Header), amqp.DeduplicationHeader)
	}
	for _, id := range p.digests[:p.end] {
		c, _ := w.chain(id)
		p.loaded |= *c
	}
}

// forgetMessages drops the results of prefetch, because the memory of the messages may be reused.
func (p *Parser) forgetMessages() {
	if p.end > 0 {
		clear(p.messages[:])
		p.next, p.end = 0, 0
	}
}
