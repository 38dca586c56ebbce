package torture

import (
	"encoding/binary"
	"fmt"
	"strings"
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
	returned  = "messages returned as unroutable"
	silence   = "publishes without an answer"
	forgotten = "definitions forgotten"
	undead    = "deleted definitions that are back"

	changed      = "offsets with two messages"
	twice        = "messages at two offsets"
	jumped       = "offsets that a reader missed or got again"
	refused      = "publishes that a stream refused"
	disconnected = "clients of streams that were closed or cancelled by a running node"
)

// A record is the observations of all clients.
type record struct {
	mu      sync.Mutex // guards all fields, and those of the series
	series  []*series
	wrong   map[string][]string       // details of each fault that has happened
	cutOff  map[int][]int             // nodes that are a minority, with the series' lengths when that was certain
	excused map[int]bool              // nodes whose clients have to wait because the node is dead, frozen or cut off
	longest gap                       // of the queues that are not streams
	streams map[string]*streamHistory // by the name of the stream
}

// A gap is a time without a confirm for a client whose node had no fault, or for all clients of a stream.
type gap struct {
	time.Duration
	at    time.Time // its end
	node  int
	queue string
}

// A series is the messages that one connection has published, in order.
type series struct {
	node     int
	queue    string
	messages []message
	stored   int // number after that of its last message in a stream
}

type message struct {
	answered, confirmed bool
	came, fresh         uint8 // number of deliveries, and of those without the redelivered flag
}

func newRecord() *record {
	return &record{
		wrong: map[string][]string{}, cutOff: map[int][]int{}, excused: map[int]bool{},
		streams: map[string]*streamHistory{},
	}
}

// blame records a fault. The caller holds the mutex.
func (r *record) blame(what, format string, args ...any) {
	r.wrong[what] = append(r.wrong[what], fmt.Sprintf(format, args...))
}

// accuse is blame for callers without the mutex.
func (r *record) accuse(what, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blame(what, format, args...)
}

// begin returns the number of a new series.
func (r *record) begin(node int, queue string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.series = append(r.series, &series{node: node, queue: queue})
	return len(r.series) - 1
}

const bodySize = 256

// next adds a message to the series, and returns its body for publishing.
func (r *record) next(s int) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	body := make([]byte, bodySize)
	binary.BigEndian.PutUint64(body, uint64(s))
	binary.BigEndian.PutUint64(body[8:], uint64(len(r.series[s].messages)))
	r.series[s].messages = append(r.series[s].messages, message{})
	return body
}

// answer records the confirm of the series' message n, counted from 0. last is the time of the client's previous
// confirm.
func (r *record) answer(s, n int, ack bool, last time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := r.series[s]
	at.messages[n].answered, at.messages[n].confirmed = true, ack
	if marks, cut := r.cutOff[at.node]; cut && ack && (s >= len(marks) || n >= marks[s]) {
		r.blame(minority, "%s %d of series %d confirmed by node %d", at.queue, n, s, at.node+1)
	}
	now := time.Now()
	if l := r.streams[at.queue]; l != nil {
		if !ack {
			r.blame(refused, "%s: %d of series %d (node %d)", at.queue, n, s, at.node+1)
			return
		}
		if r.excused[at.node] { // its clients would turn to another node
			last = l.confirmedAt
		}
		l.confirmedAt = now
		if now.Sub(last) > l.longest.Duration {
			l.longest = gap{now.Sub(last), now, at.node, at.queue}
		}
	} else if !r.excused[at.node] && ack && now.Sub(last) > r.longest.Duration {
		r.longest = gap{now.Sub(last), now, at.node, at.queue}
	}
}

// longestGaps returns the longest gap of any queue, and of any stream with several copies.
func (r *record) longestGaps() (ofQueues, ofStreams gap) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, l := range r.streams {
		if name != lonelyStream && l.longest.Duration > ofStreams.Duration {
			ofStreams = l.longest
		}
	}
	return r.longest, ofStreams
}

// forgetGaps forgets the gaps so far.
func (r *record) forgetGaps() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.longest = gap{}
	for _, l := range r.streams {
		l.longest = gap{}
	}
}

// arrived records a delivery to a consumer at a node. newest is, for each series, the newest message that this consumer
// received without the redelivered flag.
func (r *record) arrived(node int, queue string, d *client.Delivery, newest map[int]int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, n, ok := r.identify(node, queue, d)
	if !ok {
		return
	}
	m := &r.series[s].messages[n]
	m.came++
	if d.Redelivered {
		return
	}
	m.fresh++
	if m.fresh > 1 {
		r.blame(doubled, "%s: %d of series %d (node %d), now at node %d", queue, n, s, r.series[s].node+1, node+1)
	}
	if last, ok := newest[s]; ok && n < last {
		r.blame(disorder, "%s: %d of series %d (node %d) after %d, at node %d",
			queue, n, s, r.series[s].node+1, last, node+1)
	}
	newest[s] = n
}

// identify returns the series and the number of a message that a node has delivered. ok is false if nobody has
// published it. The caller holds the mutex.
func (r *record) identify(node int, queue string, d *client.Delivery) (s, n int, ok bool) {
	if len(d.Body) != bodySize {
		r.blame(unknown, "%s: a body of %d bytes", queue, len(d.Body))
		return 0, 0, false
	}
	s, n = int(binary.BigEndian.Uint64(d.Body)), int(binary.BigEndian.Uint64(d.Body[8:]))
	if s >= len(r.series) || n >= len(r.series[s].messages) || r.series[s].queue != queue {
		r.blame(unknown, "%s: %d of series %d", queue, n, s)
		return 0, 0, false
	}
	if marks, cut := r.cutOff[node]; cut && (s >= len(marks) || n >= marks[s]) {
		r.blame(minority, "%s: %d of series %d delivered by node %d", queue, n, s, node+1)
	}
	return s, n, true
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
	marks := make([]int, len(r.series))
	for i, s := range r.series {
		marks[i] = len(s.messages)
	}
	r.cutOff[node] = marks
}

func (r *record) clearCutOff() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.cutOff)
}

// sums returns the numbers of published, answered and confirmed messages, and of confirmed ones that have not been
// delivered yet.
func (r *record) sums() (published, answered, confirmed, missing int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.series {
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

// describe returns a line for each series, and for each kind of fault that has happened.
func (r *record) describe() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var b strings.Builder
	for _, s := range r.series {
		var confirmed, refused, unanswered, delivered int
		for _, m := range s.messages {
			switch {
			case m.confirmed:
				confirmed++
			case m.answered:
				refused++
			default:
				unanswered++
				delivered += int(min(m.came, 1))
			}
		}
		fmt.Fprintf(&b, "%s at node %d: %d confirmed, %d refused, %d without an answer, of which %d were delivered\n",
			s.queue, s.node+1, confirmed, refused, unanswered, delivered)
	}
	for what, details := range r.wrong {
		fmt.Fprintf(&b, "%d %s, such as %s\n", len(details), what, details[0])
	}
	return b.String()
}

// close records the messages that are still missing as lost.
func (r *record) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range r.series {
		for n, m := range s.messages {
			if m.confirmed && m.came == 0 {
				r.blame(lost, "%s: %d of %d of series %d (node %d)", s.queue, n, len(s.messages), i, s.node+1)
			}
		}
	}
}
