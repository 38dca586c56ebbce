package mqtt

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
)

// A PUBLISH with QoS 2 is retained once, or its repetition would undo a later message of another client. The log of
// QoS 2 cannot decide that: a node may fail between that log and the store. So a persistent session has a mark in the
// store for each such packet identifier. The mark directly follows the retained message, and ends with the PUBREL.

// markEntry begins the name of a mark's entry. The packet identifier follows.
const markEntry = "retained/"

func markName(id uint16) string { return string(binary.BigEndian.AppendUint16([]byte(markEntry), id)) }

// A mark says that a PUBLISH has been retained. Its stored encoding is the digest, and one byte for routed.
type mark struct {
	digest uint32 // of the topic and the payload, because a client that has lost its state reuses identifiers
	routed bool   // the message had a queue, so the log of QoS 2 recognises its repetition
}

// markOverhead is the approximate memory of a mark, in bytes.
const markOverhead = 32

func digestOf(p *packet.Publish) uint32 {
	return crc32.Update(crc32.ChecksumIEEE(p.Topic)+1, crc32.IEEETable, p.Payload)
}

// needsMark reports whether a later connection may repeat p.
func (c *conn) needsMark(p *packet.Publish) bool {
	return p.Retain && p.QoS == 2 && c.persistent != nil
}

// wasRetained reports whether p is the repetition of a PUBLISH that an earlier connection has retained.
func (c *conn) wasRetained(p *packet.Publish) (first mark, ok bool) {
	if c.needsMark(p) {
		first, ok = c.in.marks[p.ID]
	}
	return first, ok && first.digest == digestOf(p)
}

// retain stores or clears the retained message of a topic, to which the user has just published m.
func (c *conn) retain(p *packet.Publish, m *amqp.Message, routed bool, a *answer) {
	var expires int64
	if m.Expiration >= 0 {
		expires = clock.Millis() + m.Expiration
	}
	err := c.submit(a, func(w state.Writer) error {
		switch topic := string(p.Topic); {
		case !c.needsMark(p) || !routed: // else the log of QoS 2 routes m, after two commits of its own
			return w.RetainRouted(c.ClientID, topic, m, expires)
		case m.Size == 0:
			return w.ClearRetained(topic)
		default:
			return w.Retain(topic, m, expires)
		}
	})
	if err == nil && c.needsMark(p) {
		err = c.putMark(p.ID, mark{digestOf(p), routed}, a)
	}
	if err == nil {
		return
	}
	a.outcome = protocol.Failed
	if reasonOf(err).Code == packet.QuotaExceeded {
		a.outcome = protocol.Rejected
	}
	c.warn("a message is not retained", err)
}

// putEntry stores an entry of the persistent session. a waits for the write.
func (c *conn) putEntry(name string, value []byte, a *answer) error {
	return c.submit(a, func(w state.Writer) error {
		return w.PutEntry(c.persistent, name, value)
	})
}

// deleteEntry is the opposite of putEntry.
func (c *conn) deleteEntry(name string, a *answer) error {
	return c.submit(a, func(w state.Writer) error {
		return w.DeleteEntry(c.persistent, name)
	})
}

// putMark stores a mark. a waits for the write.
func (c *conn) putMark(id uint16, k mark, a *answer) error {
	c.noteMark(id, k)
	value := append(binary.BigEndian.AppendUint32(nil, k.digest), 0)
	if k.routed {
		value[4] = 1
	}
	return c.putEntry(markName(id), value, a)
}

// restoreMark takes over a stored mark. id is the end of the entry's name.
func (c *conn) restoreMark(id string, value []byte) {
	if len(id) == 2 && len(value) >= 5 {
		c.noteMark(binary.BigEndian.Uint16([]byte(id)), mark{binary.BigEndian.Uint32(value), value[4] != 0})
	}
}

func (c *conn) noteMark(id uint16, k mark) {
	in := c.publisher()
	if _, known := in.marks[id]; !known {
		c.ChargeMemory(markOverhead)
	}
	container.Put(&in.marks, id, k)
}

// deleteMark deletes the mark of a packet identifier, if there is one. a waits for the write.
func (c *conn) deleteMark(id uint16, a *answer) error {
	if _, known := c.publisher().marks[id]; !known {
		return nil
	}
	delete(c.in.marks, id)
	c.ChargeMemory(-markOverhead)
	return c.deleteEntry(markName(id), a)
}

// withdrawMark deletes the mark of a PUBLISH that a queue or the store has not accepted. The repetition of that PUBLISH
// may be its first copy. Out is locked.
func (c *conn) withdrawMark(id uint16) {
	c.Interrupt(func() {
		var a answer
		if c.phase != closed && c.deleteMark(id, &a) == nil && a.confirms > 0 {
			c.expect(a)
		}
	})
}
