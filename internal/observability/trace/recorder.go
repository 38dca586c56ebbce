package trace

import (
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
)

// A Recorder contains the traced messages of a vhost that this node has recorded. The zero Recorder is empty.
type Recorder struct {
	mu   sync.Mutex // guards the field below and its contents; not held during I/O
	logs map[string]*log
}

// A log contains the messages of one trace.
type log struct {
	messages map[string]*Message
	order    []*Message // in the order in which this node recorded them first
	bytes    int64
	// Number of steps in each queue. With this count, deleting a queue without traced messages is cheap. Most
	// short-lived queues have none.
	steps map[string]int
}

// count adds n to the number of steps in a queue.
func (l *log) count(queue string, n int) {
	l.steps[queue] += n
	if l.steps[queue] == 0 {
		delete(l.steps, queue)
	}
}

// add appends a step to one of the messages.
func (l *log) add(to *Message, s Step) {
	if len(to.Steps) == stepsMax {
		l.count(to.Steps[stepsHead].Queue, -1)
	}
	l.count(s.Queue, 1)
	l.bytes += to.add(s)
}

// Record records a step of the message called id, which belongs to t. m is needed only for the message's first step on
// this node, and is not retained.
func (r *Recorder) Record(t *Trace, id string, m *amqp.Message, s Step) {
	s.At = clock.Now().UnixMicro()
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.logs[t.tag]
	if l == nil {
		l = &log{messages: make(map[string]*Message), steps: make(map[string]int)}
		container.Put(&r.logs, t.tag, l)
	}
	of := l.messages[id]
	if of == nil {
		if m == nil || !s.What.begins() {
			return // the message has been deleted from the record
		}
		of = newMessage(t, id, m)
		l.messages[id] = of
		l.order = append(l.order, of)
		l.bytes += of.bytes
	}
	l.add(of, s)
	l.trim(t)
}

// trim deletes the oldest messages until the rest is within the limits.
func (l *log) trim(t *Trace) {
	gone := 0
	for n := int64(len(l.order)); gone < len(l.order)-1 && (n > t.MaxMessages || l.bytes > t.MaxBytes); n-- {
		l.bytes -= l.order[gone].bytes
		delete(l.messages, l.order[gone].ID)
		for i := range l.order[gone].Steps {
			l.count(l.order[gone].Steps[i].Queue, -1)
		}
		l.order[gone] = nil
		gone++
	}
	l.order = l.order[gone:]
}

// Emptied records that the ready messages of a queue were removed, or all its messages if the queue was deleted.
func (r *Recorder) Emptied(queue, node string, what What) {
	now := clock.Now().UnixMicro()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.logs {
		if l.steps[queue] == 0 {
			continue
		}
		for _, m := range l.order {
			if slices.ContainsFunc(m.QueueStates(), func(p QueueState) bool {
				return p.Queue == queue && (p.State == "ready" || p.Holds() && what == Deleted)
			}) {
				l.add(m, Step{At: now, What: what, Queue: queue, Node: node})
			}
		}
	}
}

// Retain deletes the records of traces that are not in s.
func (r *Recorder) Retain(s *Set) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for tag := range r.logs {
		if !slices.ContainsFunc(s.All(), func(t *Trace) bool { return t.tag == tag }) {
			delete(r.logs, tag)
		}
	}
}

// Find returns the messages that match q, in no particular order.
func (r *Recorder) Find(q Query) (out []Message) {
	var all []*Message
	r.mu.Lock()
	for _, l := range r.logs {
		all = append(all, l.order...)
	}
	r.mu.Unlock()
	for _, m := range all {
		if !q.matches(m) { // compares only fields that never change
			continue
		}
		r.mu.Lock()
		found := *m
		found.Steps = slices.Clone(m.Steps)
		r.mu.Unlock()
		out = append(out, found)
	}
	return out
}

// Count returns the number of messages of a trace, and the approximate memory that they take in bytes.
func (r *Recorder) Count(t *Trace) (messages int, bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := r.logs[t.tag]; l != nil {
		return len(l.order), l.bytes
	}
	return 0, 0
}
