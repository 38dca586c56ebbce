package torture

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

// faults of the cluster that must never happen, whatever fails
const (
	lost      = "confirmed messages lost"
	unknown   = "messages that nobody published"
	doubled   = "messages delivered twice without the redelivered flag"
	disorder  = "messages out of order within a connection"
	minority  = "confirms and deliveries by a minority"
	silence   = "publishes without an answer"
	forgotten = "definitions forgotten"
	undead    = "deleted definitions that are back"
)

// A record is the observations of all clients.
type record struct {
	mu      sync.Mutex // guards all fields, and those of the streams
	streams []*stream
	wrong   map[string][]string // details of each fault that has happened
	cutOff  map[int][]int       // nodes that are a minority, with the streams' lengths when that was certain
	excused map[int]bool        // nodes whose clients have to wait because the node is dead, frozen or cut off
	gaps    []gap
}

// A gap is a time without a confirm for a client whose node had no fault.
type gap struct {
	time.Duration
	at    time.Time // its end
	node  int
	queue string
}

// A stream is the messages that one connection has published, in order.
type stream struct {
	node     int
	queue    string
	messages []message
}

type message struct {
	answered, confirmed bool
	came, fresh         uint8 // number of deliveries, and of those without the redelivered flag
}

func newRecord() *record {
	return &record{wrong: map[string][]string{}, cutOff: map[int][]int{}, excused: map[int]bool{}}
}

// blame records a fault. The caller holds the mutex.
func (r *record) blame(what, format string, args ...any) {
	r.wrong[what] = append(r.wrong[what], fmt.Sprintf(format, args...))
}

// begin returns the number of a new stream.
func (r *record) begin(node int, queue string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.streams = append(r.streams, &stream{node: node, queue: queue})
	return len(r.streams) - 1
}

const bodySize = 256

// next adds a message to the stream, and returns its body for publishing.
func (r *record) next(s int) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	body := make([]byte, bodySize)
	binary.BigEndian.PutUint64(body, uint64(s))
	binary.BigEndian.PutUint64(body[8:], uint64(len(r.streams[s].messages)))
	r.streams[s].messages = append(r.streams[s].messages, message{})
	return body
}

// answer records the confirm of the stream's message n, counted from 0. last is the time of the client's previous
// confirm.
func (r *record) answer(s, n int, ack bool, last time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := r.streams[s]
	at.messages[n].answered, at.messages[n].confirmed = true, ack
	if marks, cut := r.cutOff[at.node]; cut && ack && (s >= len(marks) || n >= marks[s]) {
		r.blame(minority, "%s %d of stream %d confirmed by node %d", at.queue, n, s, at.node+1)
	}
	if now := time.Now(); !r.excused[at.node] && ack {
		r.gaps = append(r.gaps, gap{now.Sub(last), now, at.node, at.queue})
		if len(r.gaps) > 10_000 {
			r.tidy()
		}
	}
}

// tidy keeps only the longest gaps.
func (r *record) tidy() {
	slices.SortFunc(r.gaps, func(a, b gap) int { return int(b.Duration - a.Duration) })
	r.gaps = r.gaps[:min(len(r.gaps), 100)]
}

// arrived records a delivery to a consumer at a node. newest is, for each stream, the newest message that this consumer
// received without the redelivered flag.
func (r *record) arrived(node int, queue string, d *client.Delivery, newest map[int]int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(d.Body) != bodySize {
		r.blame(unknown, "%s: a body of %d bytes", queue, len(d.Body))
		return
	}
	s, n := int(binary.BigEndian.Uint64(d.Body)), int(binary.BigEndian.Uint64(d.Body[8:]))
	if s >= len(r.streams) || n >= len(r.streams[s].messages) || r.streams[s].queue != queue {
		r.blame(unknown, "%s: %d of stream %d", queue, n, s)
		return
	}
	m := &r.streams[s].messages[n]
	m.came++
	if marks, cut := r.cutOff[node]; cut && (s >= len(marks) || n >= marks[s]) {
		r.blame(minority, "%s: %d of stream %d delivered by node %d", queue, n, s, node+1)
	}
	if d.Redelivered {
		return
	}
	if m.fresh++; m.fresh > 1 {
		r.blame(doubled, "%s: %d of stream %d (node %d), now at node %d", queue, n, s, r.streams[s].node+1, node+1)
	}
	if last, ok := newest[s]; ok && n < last {
		r.blame(disorder, "%s: %d of stream %d (node %d) after %d, at node %d",
			queue, n, s, r.streams[s].node+1, last, node+1)
	}
	newest[s] = n
}

// excuse sets whether the clients of a node have to wait.
func (r *record) excuse(node int, yes bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.excused[node] = yes
}

func (r *record) isExcused(node int) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.excused[node]
}

// judge records that a node is in a minority, and that the others know it. Messages published before may still have
// been confirmed in time.
func (r *record) judge(node int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	marks := make([]int, len(r.streams))
	for i, s := range r.streams {
		marks[i] = len(s.messages)
	}
	r.cutOff[node] = marks
}

func (r *record) acquit() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.cutOff)
}

// sums returns the numbers of published, answered and confirmed messages, and of confirmed ones that have not been
// delivered yet.
func (r *record) sums() (published, answered, confirmed, missing int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.streams {
		published += len(s.messages)
		for _, m := range s.messages {
			if m.answered {
				answered++
			}
			if m.confirmed {
				confirmed++
				if m.came == 0 {
					missing++
				}
			}
		}
	}
	return published, answered, confirmed, missing
}

// close records the messages that are still missing as lost.
func (r *record) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range r.streams {
		for n, m := range s.messages {
			if m.confirmed && m.came == 0 {
				r.blame(lost, "%s: %d of %d of stream %d (node %d)", s.queue, n, len(s.messages), i, s.node+1)
			}
		}
	}
	r.tidy()
}
