package torture

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/wait"
)

// Every scene has these streams, each declared on another node.
const (
	wideStream   = "s1"
	narrowStream = "s2"
	lonelyStream = "s3"
)

var streams = []struct {
	name   string
	copies int
}{{wideStream, everywhere}, {narrowStream, 2}, {lonelyStream, 1}}

const (
	everywhere = math.MaxInt            // copies of a stream without x-initial-cluster-size
	roamAfter  = 300 * time.Millisecond // time for which a roaming reader stays at a node
)

// A streamHistory is the contents of a stream as its readers have seen them. The record's mutex guards it.
type streamHistory struct {
	entries     []entry // by offset
	confirmedAt time.Time
	longest     gap
}

// An entry identifies a message.
type entry struct{ series, n int }

// addStreams declares the streams, and starts a reader for each that moves from node to node.
func (s *scene) addStreams() {
	c, nodes := s.crowd, slices.Clone(s.nodes)
	for i, st := range streams {
		args := client.Table{"x-queue-type": "stream"}
		if st.copies != everywhere {
			args["x-initial-cluster-size"] = st.copies
		}
		s.declare(i, st.name, args)
		c.record.streams[st.name] = &streamHistory{confirmedAt: time.Now()}
	}
	for at, st := range streams {
		r := c.newReader(st.name, "changing nodes")
		c.repeat(func() {
			at = (at + 1) % len(nodes)
			c.visit(nodes[at], func(ch *client.Channel) { r.read(ch, at, time.After(roamAfter)) })
		})
	}
}

// A reader reads a whole stream. On each new channel it resumes after its last offset.
type reader struct {
	record *record
	stream string
	where  string
	next   atomic.Int64 // offset
}

// newReader returns a reader that must have reached the end of its stream when the scene finishes.
func (c *crowd) newReader(stream, where string) *reader {
	r := &reader{record: c.record, stream: stream, where: where}
	c.readers = append(c.readers, r)
	return r
}

// read reads at a node until the consumer ends or the time is over. It returns false if basic.consume fails.
func (r *reader) read(ch *client.Channel, node int, over <-chan time.Time) (began bool) {
	if ch.Qos(5*ackMany, 0, false) != nil {
		return false
	}
	args := client.Table{"x-stream-offset": r.next.Load()}
	messages, err := ch.Consume(r.stream, "", false, false, false, false, args)
	if err != nil {
		return false
	}
	for {
		select {
		case d, ok := <-messages:
			if !ok {
				return true
			}
			offset, _ := d.Headers["x-stream-offset"].(int64)
			if want := r.next.Load(); offset != want {
				r.record.accuse(jumped, "%s: offset %d instead of %d, at node %d", r.stream, offset, want, node+1)
			}
			r.record.read(node, r.stream, int(offset), &d)
			r.next.Store(offset + 1)
			if d.DeliveryTag%ackMany == 0 {
				d.Ack(true)
			}
		case <-over:
			return true
		}
	}
}

// read records that a node has delivered a message of a stream.
func (r *record) read(node int, stream string, offset int, d *client.Delivery) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, n, ok := r.identify(node, stream, d)
	l := r.streams[stream]
	if !ok || offset > len(l.entries) { // the reader reports the gap
		return
	}
	if offset < len(l.entries) {
		if was := l.entries[offset]; was != (entry{s, n}) {
			r.blame(changed, "%s: offset %d was %+v, and is %+v at node %d", stream, offset, was, entry{s, n}, node+1)
		}
		return
	}
	l.entries = append(l.entries, entry{s, n})
	from := r.series[s]
	from.messages[n].came++
	if from.messages[n].came > 1 {
		r.blame(twice, "%s: %d of series %d (node %d), again at offset %d", stream, n, s, from.node+1, offset)
	} else if n < from.stored {
		r.blame(disorder, "%s: %d of series %d (node %d) after %d", stream, n, s, from.node+1, from.stored-1)
	}
	from.stored = n + 1
}

// length returns the number of messages that any reader has seen in a stream.
func (r *record) length(stream string) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(len(r.streams[stream].entries))
}

// readAll starts a reader at a node that begins with the first offset.
func (s *scene) readAll(stream string, at int) *reader {
	r := s.crowd.newReader(stream, s.nodes[at].name+" from the start")
	s.crowd.stayConnected(s.nodes[at], "new reader of "+stream, func(ch *client.Channel) bool {
		r.read(ch, at, nil)
		return true
	})
	return r
}

// catchUp returns when the readers have seen all messages that any reader had seen at the call.
func (s *scene) catchUp(readers ...*reader) {
	s.t.Helper()
	for _, r := range readers {
		s.reach(r, s.crowd.record.length(r.stream))
	}
}

// reach returns when a reader has seen the messages before an offset.
func (s *scene) reach(r *reader, offset int64) {
	s.t.Helper()
	wait.UntilNil(s.t, "a reader gets on", func() error {
		if next := r.next.Load(); next < offset {
			return fmt.Errorf("the reader of %s at %s is at offset %d of %d", r.stream, r.where, next, offset)
		}
		return nil
	})
}

// finishStreams reads each stream once more on each node, and waits until all readers are at the end.
func (s *scene) finishStreams() {
	for _, st := range streams {
		for at := range s.nodes {
			s.readAll(st.name, at)
		}
	}
	s.catchUp(s.crowd.readers...)
}
