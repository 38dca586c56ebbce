package groups

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// Partitions has the numbers of some partitions, ascending, by the names of their topics. No list is empty. A value is
// immutable once a member has it.
type Partitions map[string][]int32

// filter returns the partitions that satisfy keep; nil if there are none.
func (ps Partitions) filter(keep func(topic string, index int32) bool) (kept Partitions) {
	for topic, list := range ps {
		for _, index := range list {
			if keep(topic, index) {
				kept.add(topic, index)
			}
		}
	}
	return kept
}

// add adds a partition, whose number must be the highest of its topic.
func (ps *Partitions) add(topic string, index int32) {
	if *ps == nil {
		*ps = Partitions{}
	}
	(*ps)[topic] = append((*ps)[topic], index)
}

func (ps Partitions) has(topic string, index int32) bool {
	_, found := slices.BinarySearch(ps[topic], index)
	return found
}

func (ps Partitions) without(others Partitions) Partitions {
	return ps.filter(func(topic string, index int32) bool { return !others.has(topic, index) })
}

func (ps Partitions) equal(others Partitions) bool { return maps.EqualFunc(ps, others, slices.Equal) }

// sorted puts the lists of a client in order, and returns ps.
func (ps Partitions) sorted() Partitions {
	for topic, list := range ps {
		ps[topic] = slices.Compact(slices.Sorted(slices.Values(list)))
	}
	return ps
}

func (ps Partitions) memory() (n int) {
	for topic, list := range ps {
		n += topicOverhead + len(topic) + 4*len(list)
	}
	return n
}

// The rest of this file is the encoding in which classic members of the protocol type "consumer" exchange their
// subscriptions and assignments. Later versions only add fields. Source: Kafka's ConsumerProtocolSubscription.json and
// ConsumerProtocolAssignment.json.

// consumerType is the protocol type of consumers.
const consumerType = "consumer"

// A consumerReader reads that encoding. A client has made the bytes, so they may end anywhere.
type consumerReader struct{ amqp.Cursor }

func (r *consumerReader) int16() int16 { return int16(r.Octet())<<8 | int16(r.Octet()) }
func (r *consumerReader) int32() int32 { return int32(r.int16())<<16 | int32(uint16(r.int16())) }
func (r *consumerReader) text() string { return string(r.Take(uint64(uint16(r.int16())))) }

func (r *consumerReader) partitions() (ps Partitions) {
	for topics := r.int32(); topics > 0 && !r.Bad; topics-- {
		topic := r.text()
		for n := r.int32(); n > 0 && !r.Bad; n-- {
			ps.add(topic, r.int32())
		}
	}
	if r.Bad {
		return nil
	}
	return ps.sorted()
}

// A subscription is the metadata of a classic consumer.
type subscription struct {
	topics      []string
	hasUserData bool
	owned       Partitions // a consumer that gives up all partitions before it joins has none
}

func parseSubscription(metadata []byte) (s subscription, ok bool) {
	r := consumerReader{amqp.Cursor{Rest: metadata}}
	version := r.int16()
	for n := r.int32(); n > 0 && !r.Bad; n-- {
		s.topics = append(s.topics, r.text())
	}
	ok = !r.Bad
	s.hasUserData = len(r.Take(uint64(max(r.int32(), 0)))) > 0
	if version > 0 {
		s.owned = r.partitions()
	}
	return s, ok
}

// Subscription returns the topics that a consumer wants. ok is false if the metadata of a classic member is malformed.
func (m *Member) Subscription() (topics []string, ok bool) {
	if c := m.Consumer; c != nil {
		return slices.Concat(c.Topics, c.Matched), true
	}
	s, ok := parseSubscription(m.Protocols[0].Metadata)
	return s.topics, ok
}

// Partitions returns the partitions that are assigned to a consumer.
func (m *Member) Partitions() Partitions {
	if m.Consumer != nil {
		return m.Consumer.Assigned
	}
	r := consumerReader{amqp.Cursor{Rest: m.Assignment}}
	r.int16()
	return r.partitions()
}

// Encode returns the assignment for a classic member, in version 0.
func (ps Partitions) Encode() []byte {
	const null = 1<<32 - 1
	be := binary.BigEndian
	b := be.AppendUint32(be.AppendUint16(nil, 0), uint32(len(ps)))
	for _, topic := range slices.Sorted(maps.Keys(ps)) {
		b = be.AppendUint32(append(be.AppendUint16(b, uint16(len(topic))), topic...), uint32(len(ps[topic])))
		for _, index := range ps[topic] {
			b = be.AppendUint32(b, uint32(index))
		}
	}
	return be.AppendUint32(b, null) // user data
}
