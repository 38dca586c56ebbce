package state

import (
	"encoding/binary"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// A retainedMessage is a table.Row whose key is the topic.
type retainedMessage struct {
	data      string // the topic, and then write.Value
	topicSize int
	seq       uint64
	expires   int64
}

// retainedOverhead is the memory of a retained message besides its data, in bytes. An expiry adds a third to that.
const retainedOverhead = 80

// retainedAt returns the place of a topic in the set.
func retainedAt(topic string) retainedMessage {
	return retainedMessage{data: topic, topicSize: len(topic)}
}

func (r retainedMessage) topic() string { return r.data[:r.topicSize] }

func (r retainedMessage) Before(o retainedMessage) bool { return r.topic() < o.topic() }

func (r retainedMessage) Records(f func(uint64)) { f(r.seq) }

// An expiry is the time at which the retained message of a topic is removed.
type expiry struct {
	at    int64
	topic string
}

func (e expiry) Before(o expiry) bool { return e.at < o.at || e.at == o.at && e.topic < o.topic }

// growthByRetained returns the growth by a message whose write.Value has valueSize bytes.
func (x *storeEngine) growthByRetained(topic string, valueSize int) growth {
	size := int64(len(topic) + valueSize)
	if old, ok := x.retained.Get(retainedAt(topic)); ok {
		return growth{retainedBytes: max(size-int64(len(old.data)), 0)}
	}
	return growth{retained: 1, retainedBytes: size}
}

func (x *storeEngine) setRetained(w *write, seq uint64) {
	r := retainedMessage{join(w.Key, w.Value), len(w.Key), seq, w.Expires}
	if old, ok := x.retained.Put(r); ok {
		x.releaseRetained(old)
	}
	x.retainedBytes += int64(len(r.data))
	if r.expires != 0 {
		x.expiries.Put(expiry{r.expires, r.topic()})
	}
}

// join returns a copy of key and value in one allocation.
func join(key string, value []byte) string {
	return amqp.StringView(append(append(make([]byte, 0, len(key)+len(value)), key...), value...))
}

func (x *storeEngine) clearRetained(topic string) {
	if old, ok := x.retained.Delete(retainedAt(topic)); ok {
		x.releaseRetained(old)
	}
}

// releaseRetained removes all traces of a message that has left the set.
func (x *storeEngine) releaseRetained(r retainedMessage) {
	x.retainedBytes -= int64(len(r.data))
	if r.expires != 0 {
		x.expiries.Delete(expiry{r.expires, r.topic()})
	}
}

// expire removes some expired messages. It needs no record, because the next leader would come to the same result.
func (x *storeEngine) expire(now int64) {
	for range stepsMax {
		first, ok := x.expiries.First()
		if !ok || first.at > now {
			return
		}
		x.clearRetained(first.topic)
	}
}

// appendPage appends the messages that match filter, from the topic from on, until b has maxBytes or stepsMax topics
// are examined. next is the topic with which the following page begins, or "" if no topic is left.
func (x *storeEngine) appendPage(b []byte, now int64, filter, from string, maxBytes int) (page []byte, next string) {
	for steps := 0; ; {
		next = ""
		for r := range x.retained.From(retainedAt(from)) {
			if steps >= stepsMax || len(b) >= maxBytes {
				return b, r.topic()
			}
			steps++
			matches, skipTo, last := matchFilter(filter, r.topic())
			if matches && (r.expires == 0 || r.expires > now) {
				b = amqp.AppendSized(binary.AppendVarint(amqp.AppendSized(b, r.topic()), r.expires),
					r.data[r.topicSize:])
			}
			if skipTo != "" || last {
				next = skipTo
				break
			}
		}
		if next == "" {
			return b, ""
		}
		from = next
	}
}

// matchFilter reports whether an MQTT filter matches a topic. If not, the result may tell more about the topics that
// follow in the order of bytes: none matches before skipTo, or none at all if last is true. So a query passes over
// whole subtrees.
func matchFilter(filter, topic string) (matches bool, skipTo string, last bool) {
	// MQTT 5 §4.7.2: a leading wildcard does not match a topic that begins with '$'.
	if strings.HasPrefix(topic, "$") && (strings.HasPrefix(filter, "+") || filter == "#") {
		return false, "%", false
	}
	for at := 0; ; {
		want, filterRest, filterGoesOn := strings.Cut(filter, "/")
		level, _, topicGoesOn := strings.Cut(topic[at:], "/")
		switch parent, rest := topic[:at], topic[at:]; {
		case want == "#":
			return true, "", false
		case want == "+" || want == level:
		case rest < want:
			return false, parent + want, false
		case strings.HasPrefix(rest, want) && rest[len(want)] < '/': // "a!" lies between "a" and "a/b"
			return false, parent + want + "/", false
		case at == 0:
			return false, "", true
		default:
			return false, afterSubtree(topic[:at-1]), false
		}
		at += len(level) + 1
		switch {
		case !topicGoesOn: // §4.7.1.2: "a/#" matches "a" too
			return !filterGoesOn || filterRest == "#", "", false
		case !filterGoesOn:
			return false, afterSubtree(topic[:at-1]), false
		}
		filter = filterRest
	}
}

// afterSubtree returns the first string after all topics that begin with parent and a slash.
func afterSubtree(parent string) string { return parent + string('/'+1) }
