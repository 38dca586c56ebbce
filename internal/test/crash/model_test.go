package crash

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

// ackWindow is the time that settlements may wait in the log. An acknowledgement is only sure to be on disk if the
// broker had it this long before the publishing of a message that was confirmed before the kill.
const ackWindow = time.Second

// A topic is a queue as its clients see it, with its dead-letter queue if it has one.
type topic struct {
	name     string
	exchange string // for publishing
	dead     string
	args     client.Table
	priority bool

	mu   sync.Mutex // guards the fields below
	msgs map[uint64]*message
	next uint64    // number of the next message
	safe time.Time // time at which the newest message was sent whose confirm proves that it is on disk
}

type message struct {
	transient bool
	sent      time.Time
	confirmed bool
	refused   bool
	acked     time.Time // when the last acknowledgement was sent
	heard     time.Time // when the queue had written the last acknowledgement to its log
	settled   bool      // must not be delivered again
	doubled   bool      // the broker ended between the dead letter's arrival and the message's settlement
}

func newTopic(name, exchange, dead string, args client.Table) *topic {
	return &topic{name: name, exchange: exchange, dead: dead, args: args, msgs: map[uint64]*message{}, next: 1}
}

// body returns the body of message n: its number, padded to size bytes.
func body(n uint64, size int) []byte {
	b := fmt.Appendf(nil, "%d ", n)
	if pad := size - len(b); pad > 0 {
		b = append(b, bytes.Repeat([]byte{'a' + byte(n%26)}, pad)...)
	}
	return b
}

// number reads the number from a body, and reports whether the whole body is as it was published.
func number(b []byte) (n uint64, ok bool) {
	head, rest, found := bytes.Cut(b, []byte{' '})
	n, err := strconv.ParseUint(string(head), 10, 64)
	// Count is in assembly: a loop over the bytes is slow under the race detector.
	return n, found && err == nil && bytes.Count(rest, []byte{'a' + byte(n%26)}) == len(rest)
}

// published assigns a number to a message that is about to be sent.
func (p *topic) published(transient bool) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.next
	p.next++
	p.msgs[n] = &message{transient: transient, sent: time.Now()}
	return n
}

// take adds a message with the number that another topic has assigned.
func (p *topic) take(n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.msgs[n] = &message{}
	p.next = n + 1
}

func (p *topic) confirm(n uint64, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.msgs[n]
	m.confirmed, m.refused = ok, !ok
	if ok && m.acked.IsZero() && m.sent.After(p.safe) { // what is acknowledged may be confirmed without being on disk
		p.safe = m.sent
	}
}

// ack records that an acknowledgement of n is about to be sent.
func (p *topic) ack(n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m := p.msgs[n]; m != nil {
		m.acked = time.Now()
	}
}

// hear records that the broker has received the acknowledgements of some messages.
func (p *topic) hear(list []uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range list {
		if m := p.msgs[n]; m != nil {
			m.heard = time.Now()
		}
	}
}

// done records that the messages found are acknowledged, and that the broker has the acknowledgements.
func (p *topic) done(found []sight) {
	for _, f := range found {
		p.ack(f.n)
		p.hear([]uint64{f.n})
	}
}

// A sight is a message found in a queue.
type sight struct {
	n        uint64
	priority uint8
	dead     bool
}

// compare checks the messages found in the topic's queues after the broker's end, and makes them the expected state
// from now on. Messages published by the time end were on disk. clean means that the broker was stopped in an orderly
// way without active clients; end is then the time of the stop.
func (p *topic) compare(t *testing.T, found []sight, end time.Time, clean bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	seen := map[uint64]int{}
	last := map[uint8]uint64{}
	lastPriority := uint8(255)
	for _, s := range found {
		seen[s.n]++
		if s.dead {
			continue
		}
		pr := uint8(0)
		if p.priority {
			pr = s.priority
			if pr > lastPriority {
				t.Errorf("%s: message %d of priority %d comes after one of %d", p.name, s.n, pr, lastPriority)
			}
			lastPriority = pr
		}
		if s.n <= last[pr] {
			t.Errorf("%s: message %d comes after %d", p.name, s.n, last[pr])
		}
		last[pr] = s.n
	}
	window := end.Add(-ackWindow)
	if clean {
		window = end
	}
	wrong, doubled := 0, 0
	for n, count := range seen {
		m := p.msgs[n]
		why := ""
		var gone time.Time // time of the acknowledgement
		if m != nil && clean {
			gone = m.acked
		} else if m != nil {
			gone = m.heard
		}
		switch {
		case m == nil:
			why = "was never published"
		case m.settled:
			why = "was done with and is back"
		case m.transient:
			why = "was transient"
		case !m.doubled && !gone.IsZero() && gone.Before(window):
			why = fmt.Sprintf("was acknowledged %v earlier than what is on disk", end.Sub(gone))
		case m.doubled:
		case count > 1 && (p.dead == "" || clean):
			why = fmt.Sprintf("is there %d times", count)
		}
		if m != nil && count > 1 {
			m.doubled = true
			doubled++
		}
		if why != "" {
			wrong++
			if wrong <= 5 {
				t.Errorf("%s: message %d %s", p.name, n, why)
			}
		}
	}
	if doubled > 0 {
		t.Logf("%s: %d messages were dead-lettered and are still there", p.name, doubled)
	}
	lost := 0
	for n, m := range p.msgs {
		if seen[n] > 0 {
			m.confirmed, m.acked, m.heard = true, time.Time{}, time.Time{} // the message is on disk
			continue
		}
		if m.confirmed && !m.transient && m.acked.IsZero() && !m.settled {
			lost++
			if lost <= 5 {
				t.Errorf("%s: message %d was confirmed and is not there", p.name, n)
			}
		}
		m.settled = true
	}
	if wrong > 5 || lost > 5 {
		t.Errorf("%s: %d messages are wrong and %d lost", p.name, wrong, lost)
	}
}

// missing returns the number of messages that must be in a queue and are not among found.
func (p *topic) missing(found []sight) (n int) {
	seen := map[uint64]bool{}
	for _, s := range found {
		seen[s.n] = true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for k, m := range p.msgs {
		if m.confirmed && !m.transient && m.acked.IsZero() && !m.settled && !seen[k] {
			n++
		}
	}
	return n
}

// forget deletes the records of messages that will not be seen again, except for the newest.
func (p *topic) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n, m := range p.msgs {
		if m.settled && n+20_000 < p.next {
			delete(p.msgs, n)
		}
	}
}

// read receives all messages of a queue and leaves them unacknowledged on ch.
func read(t *testing.T, ch *client.Channel, queue string, dead bool, dst []sight) []sight {
	t.Helper()
	tag := "read-" + strings.ReplaceAll(queue, " ", "")
	list, err := ch.Consume(queue, tag, false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		if q.Messages == 0 {
			break
		}
	}
	if err := ch.Cancel(tag, false); err != nil {
		t.Fatal(err)
	}
	for d := range list {
		n, ok := number(d.Body)
		if !ok {
			t.Errorf("%s: a body of %d bytes is damaged: %.40q", queue, len(d.Body), d.Body)
		}
		dst = append(dst, sight{n, d.Priority, dead})
	}
	return dst
}
