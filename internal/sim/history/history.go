// Package history records what the clients of a simulation have seen, and checks it against Warren's promises. It knows
// no protocol. It has no locks: it is for the scheduler of internal/sim.
package history

import (
	"bytes"
	"fmt"
	"slices"
	"time"
)

// An ID names a message.
type ID struct {
	Producer string
	Number   int // from 1, in the order of the first attempts
}

func (id ID) String() string { return fmt.Sprint(id.Producer, "#", id.Number) }

// Key returns the message's key. Each producer has a few keys of its own.
func (id ID) Key() string { return fmt.Sprint(id.Producer, ".", id.Number%3) }

// CompactionKey is like Key, but each key falls out of use. So a later message cannot hide each loss.
func (id ID) CompactionKey() string { return fmt.Sprint(id.Key(), ".", id.Number/12) }

// A Message is one attempt to publish.
type Message struct {
	ID
	Attempt int // from 0
}

// Body returns a text that names the message. Most bodies are short, and some take several blocks of a disk.
func (m Message) Body() []byte {
	size := []int{1, 4, 1, 20, 2, 1, 60, 3, 1, 8, 300}[m.Number%11]
	return bytes.Repeat(fmt.Appendf(nil, "%s %d %d\n", m.Producer, m.Number, m.Attempt), size)
}

// Parse is the inverse of Body. It returns the zero Message for any other bytes.
func Parse(body []byte) (m Message) {
	fmt.Fscan(bytes.NewReader(body), &m.Producer, &m.Number, &m.Attempt)
	if m.Number <= 0 || !bytes.Equal(body, m.Body()) {
		return Message{}
	}
	return m
}

// A Kind says what has happened.
type Kind string

// The kinds of events.
const (
	Sent      Kind = "sent"
	Confirmed Kind = "confirmed"
	Aborted   Kind = "aborted" // the message must never be delivered
	Delivered Kind = "delivered"
	Requeued  Kind = "requeued" // delivered, and given back
	Rewound   Kind = "rewound"  // the reader must get all messages again
	Idle      Kind = "idle"     // all deliveries were acknowledged seconds ago, and nothing has failed since
	Note      Kind = "note"     // a fault, an operation or a phase
	Detail    Kind = "detail"   // a line of a node's log, or an error that a client may get
)

// An Event is an entry of the history.
type Event struct {
	At      time.Duration // since the start
	Kind    Kind
	Subject string // the source of a publish, or the reader of a delivery
	Message
	Marked bool  // as redelivered
	Offset int64 // in a stream
	Text   string
}

func (e Event) String() string {
	text := e.Text
	if e.Subject != "" {
		text = fmt.Sprintf("%s: %s %v", e.Subject, e.Kind, e.ID)
	}
	if e.Attempt > 0 {
		text += fmt.Sprint(", retry ", e.Attempt)
	}
	if e.Offset > 0 {
		text += fmt.Sprint(", offset ", e.Offset)
	}
	if e.Marked {
		text += ", redelivered"
	}
	return fmt.Sprintf("%9.4f %s", e.At.Seconds(), text)
}

// A History is the events of one run, in their order.
type History struct {
	Promises []Promise
	Watch    func(Event) // gets each new event; may be nil

	began  time.Time
	events []Event
}

// New begins a history now.
func New() *History { return &History{began: time.Now()} }

// Now returns the time since the start.
func (h *History) Now() time.Duration { return time.Since(h.began) }

// Add adds an event, and sets its time.
func (h *History) Add(e Event) {
	e.At = h.Now()
	if e.Kind != Detail {
		h.events = append(h.events, e)
	}
	if h.Watch != nil {
		h.Watch(e)
	}
}

// Notef adds a Note.
func (h *History) Notef(format string, args ...any) {
	h.Add(Event{Kind: Note, Text: fmt.Sprintf(format, args...)})
}

// Detailf passes a Detail to Watch.
func (h *History) Detailf(format string, args ...any) {
	h.Add(Event{Kind: Detail, Text: fmt.Sprintf(format, args...)})
}

// Count returns the number of events of a kind.
func (h *History) Count(kind Kind) (n int) {
	for _, e := range h.events {
		if e.Kind == kind {
			n++
		}
	}
	return n
}

// Timeline returns the events of some messages, and the notes that are nearest to them: the first and the last notes
// between two such events. A Note stands for the others.
func (h *History) Timeline(ids ...ID) (timeline []Event) {
	const kept = 12 // notes at each end
	var notes []Event
	flush := func() {
		if left := len(notes) - 2*kept; left > 1 {
			gap := Event{At: notes[kept].At, Kind: Note, Text: fmt.Sprintf("(%d more lines)", left)}
			notes = slices.Replace(notes, kept, kept+left, gap)
		}
		timeline, notes = append(timeline, notes...), nil
	}
	for _, e := range h.events {
		if e.Kind == Note {
			notes = append(notes, e)
		} else if slices.Contains(ids, e.ID) {
			flush()
			timeline = append(timeline, e)
		}
	}
	flush()
	return timeline
}
