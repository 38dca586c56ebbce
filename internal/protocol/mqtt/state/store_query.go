package state

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// A question is the first byte of a question to the store's leader. The values are sent to other nodes.
type question uint8

// The questions. Each has a text, a second text and a number; most leave some of these empty.
const (
	askRetained question = iota + 1 // filter, cursor, bytes. The answer: the messages, then the next cursor
	askEntries                      // the number of a session's queue. The answer: names and values
	askName                         // an entry's name. The answer is empty unless a session has such an entry
	askRoom                         // topic, bytes. The answer is empty unless a limit refuses that message
)

// pageBytesMax is the size at which each page of retained messages ends.
const pageBytesMax = 1 << 20

// Answer implements queue.Answerer.
func (x *storeEngine) Answer(now int64, asked []byte) (b []byte) {
	c := amqp.Cursor{Rest: asked}
	kind, text, cursor, number := question(c.Octet()), takeText(&c), takeText(&c), c.Uvarint()
	switch kind {
	case askRetained:
		b, cursor = x.appendPage(nil, now, text, cursor, int(max(min(number, pageBytesMax), 1)))
		if cursor != "" {
			b = amqp.AppendSized(amqp.AppendSized(b, ""), cursor) // no topic is empty
		}
	case askEntries:
		for _, e := range x.entriesOf(number) {
			b = amqp.AppendSized(amqp.AppendSized(b, e.name()), e.data[e.nameSize:])
		}
	case askName:
		if x.names[text] > 0 {
			b = []byte{1}
		}
	case askRoom:
		if !x.admit(opSetRetained, text, x.growthByRetained(text, int(number))) {
			b = []byte{1}
		}
		x.report() // gives the reserved memory back
	}
	return b
}

// engineOf returns the engine of q, which must be from newStore.
func engineOf(q *queue.Queue) *storeEngine { return q.Engine().(*storeEngine) }

// lastStats returns the statistics of this node. It does not block.
func (x *storeEngine) lastStats() Stats {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.stats
}

// ask works on any node, and waits for the leader's answer as queue.Host.Ask does: at most until late fires. The error
// is for the client.
func (x *storeEngine) ask(
	late <-chan time.Time, kind question, text, cursor string, number uint64,
) (amqp.Cursor, error) {
	question := amqp.AppendUvarints(amqp.AppendSized(amqp.AppendSized([]byte{byte(kind)}, text), cursor), number)
	answer, err := x.host.Ask(question, late)
	return amqp.Cursor{Rest: answer}, err
}

// A Retained is the message that is stored for an MQTT topic.
type Retained struct {
	Topic   string
	Message *amqp.Message // with its address and annotations; the receiver must release it
	Expires int64         // Unix milliseconds; 0: never
}

// parsePage decodes the answer to askRetained.
func parsePage(c amqp.Cursor) (page []Retained, next string, err error) {
	for len(c.Rest) > 0 {
		r := Retained{Topic: string(c.Take(c.Uvarint()))}
		if r.Topic == "" {
			return page, string(c.Take(c.Uvarint())), nil
		}
		r.Expires = c.Varint()
		r.Message, err = restoreMessage(c.Take(c.Uvarint()))
		if err != nil {
			ReleaseRetained(page)
			return nil, "", amqp.Errorf(amqp.InternalError, "the retained message of '%s': %v", r.Topic, err)
		}
		page = append(page, r)
	}
	return page, "", nil
}

// ReleaseRetained releases the messages of a page.
func ReleaseRetained(page []Retained) {
	for _, r := range page {
		r.Message.Release(1)
	}
}

// A SessionEntry is a named value of an MQTT session.
type SessionEntry struct {
	Name  string
	Value []byte // may be empty
}

// parseEntries decodes the answer to askEntries.
func parseEntries(c amqp.Cursor) (list []SessionEntry) {
	for len(c.Rest) > 0 && !c.Bad {
		list = append(list, SessionEntry{string(c.Take(c.Uvarint())), c.Take(c.Uvarint())})
	}
	return list
}
