package state

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/system"
)

// A qos2Connection is one connection of a persistent MQTT session, as the engine for QoS 2 knows it. Its methods
// return the requests to publish to that engine, each with one reference for the caller. A request is confirmed when
// its effect is durable. A refusal with queue.TooMany means that the request has no effect. After any other refusal the
// effect is unknown, and the connection must end.
type qos2Connection struct {
	owner   string
	session uint64
	place
}

// A place tells which connection a request comes from, and how far that connection has got.
type place struct {
	token     uint64 // identifies the connection; 0: none
	published uint64 // counts its results of Publish, up to and including the request
}

// newQoS2Connection returns a new Connection. session is the number of the session's queue. owner is the OwnerName of
// the user, whose share of memory the session uses.
func newQoS2Connection(owner string, session uint64) *qos2Connection {
	return &qos2Connection{owner, session, place{token: rand.Uint64() | 1}}
}

// Attach returns the request that makes c the session's connection. It must be confirmed before any other request of c
// is published. name is that of the session's queue. since is when the client connected, in Unix milliseconds.
func (c *qos2Connection) Attach(name string, since int64) *amqp.Message {
	return c.control(dedup.Attach, 0, 0, append(binary.AppendUvarint(nil, uint64(since)), name...))
}

// Publish returns the request that stores m under a packet id, unless m is a repetition. The results must be
// published in order: after a gap the engine refuses them.
func (c *qos2Connection) Publish(m *amqp.Message, id uint16) *amqp.Message {
	c.published++
	stored, key := system.NewRelayed(m)
	c.sign(stored, key, id, contentDigest(m))
	return stored
}

// Probe returns the request that stands for a message for which there is no room. The request is confirmed if m is a
// repetition. Otherwise the request is refused with queue.TooMany.
func (c *qos2Connection) Probe(m *amqp.Message, id uint16) *amqp.Message {
	return c.control(dedup.Probe, id, contentDigest(m), nil)
}

// Release returns the request that frees a packet id. The id need not be in use.
func (c *qos2Connection) Release(id uint16) *amqp.Message {
	return c.control(dedup.Release, id, 0, nil)
}

// contentDigest hashes the parts of m that are the same in each repetition: the routing key and the body. The result is
// stored, and does not depend on the fragments of the body.
func contentDigest(m *amqp.Message) uint32 {
	sum := crc32.Update(crc32.Checksum(m.Address, castagnoli), castagnoli, m.Body)
	for _, fragment := range m.More() {
		sum = crc32.Update(sum, castagnoli, fragment)
	}
	return sum
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (c *qos2Connection) control(kind dedup.Kind, id uint16, digest uint32, body []byte) *amqp.Message {
	m := amqp.Compose("", "", &amqp.Properties{}, body)
	c.sign(m, dedup.Key{Kind: kind}, id, digest)
	return system.Tight(m)
}

// sign annotates m. The annotation amqp.AnnotationPacket has the session, the place, the packet id and the
// contentDigest, as uvarints.
func (c *qos2Connection) sign(m *amqp.Message, key dedup.Key, id uint16, digest uint32) {
	value := make([]byte, 0, 5*binary.MaxVarintLen64)
	value = amqp.AppendUvarints(value, c.session, c.token, c.published, uint64(id), uint64(digest))
	m.SetAnnotations(m.Annotations().With(amqp.AnnotationPacket, string(value)))
	key.PutOwned(m, c.owner)
}

// A packetKey is a packet id of a session.
type packetKey struct {
	session uint64
	id      uint16
}

// A signature is the contents of the annotation that Connection.sign makes.
type signature struct {
	packetKey
	place
	digest uint32
}

func signatureOf(m *amqp.Message) (at signature) {
	var scratch [5 * binary.MaxVarintLen64]byte
	r := amqp.Cursor{Rest: scratch[:copy(scratch[:], m.Annotations().Get(amqp.AnnotationPacket))]}
	at.session, at.token, at.published = r.Uvarint(), r.Uvarint(), r.Uvarint()
	at.id, at.digest = uint16(r.Uvarint()), uint32(r.Uvarint())
	return at
}

// parseAttach returns the arguments of Connection.Attach.
func parseAttach(m *amqp.Message) (name string, since int64) {
	r := amqp.Cursor{Rest: m.AppendBody(nil)}
	since = int64(r.Uvarint())
	return string(r.Rest), since
}
