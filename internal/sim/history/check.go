package history

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// A Promise says what a reader gets of the messages of a source. In any case it gets each confirmed message unchanged,
// and no message that was aborted or never sent.
type Promise struct {
	Source, Reader string

	Order        Order
	Repeats      Repeats
	Deduplicated bool // only one attempt of each message is delivered
	Pipelined    bool // Order also holds for messages that took several attempts
	Offsets      bool // an offset always has the same message
	// A later or an unconfirmed message with the same CompactionKey may take a message's place.
	Compacted bool
	Keyless   string        // a producer whose messages have no key, and so stay
	Settles   bool          // nothing that was acknowledged before Idle comes again
	Delay     time.Duration // the least time from a publish to its delivery
	Before    time.Duration // if not 0, only messages that were confirmed before this time are due
}

// An Order says which messages of a producer may not overtake each other.
type Order int

// The orders.
const (
	Unordered    Order = iota
	UnlessMarked       // all; but a message may be late if it is marked, because a lost consumer has held it
	ByKey              // those with the same key
	Strict             // all
)

// Repeats says when an attempt may be delivered again.
type Repeats int

// The kinds of repeats.
const (
	Any Repeats = iota
	Marked
	Never
)

// A Violation is a broken promise.
type Violation struct {
	Rule     string // one word
	Text     string
	Messages []ID // that the text names
}

func (v *Violation) Error() string { return v.Rule + ": " + v.Text }

// A view is the part of a history that concerns one promise.
type view struct {
	Promise
	sent          map[Message]time.Duration
	confirms      []Event // the first of each message
	confirmed     map[ID]bool
	aborted       map[ID]bool
	deliveries    []Event // also the requeued ones
	rewound, idle time.Duration
}

func (h *History) view(p Promise) *view {
	v := &view{Promise: p, sent: map[Message]time.Duration{}, confirmed: map[ID]bool{}, aborted: map[ID]bool{}}
	for _, e := range h.events {
		switch ofSource, ofReader := e.Subject == p.Source, e.Subject == p.Reader; {
		case ofSource && e.Kind == Sent:
			v.sent[e.Message] = e.At
		case ofSource && e.Kind == Confirmed && !v.confirmed[e.ID]:
			v.confirms, v.confirmed[e.ID] = append(v.confirms, e), true
		case ofSource && e.Kind == Aborted:
			v.aborted[e.ID] = true
		case ofReader && (e.Kind == Delivered || e.Kind == Requeued):
			v.deliveries = append(v.deliveries, e)
		case ofReader && e.Kind == Rewound:
			v.rewound = e.At
		case e.Kind == Idle:
			v.idle = e.At
		}
	}
	return v
}

func (v *view) violation(rule, text string, ids ...ID) error {
	for _, id := range ids {
		text = strings.Replace(text, "%v", id.String(), 1)
	}
	return &Violation{rule, v.Reader + " " + text, ids}
}

// Missing returns the first confirmed message that a reader has not got yet, or nil.
func (h *History) Missing() error { return h.check((*view).missing) }

// MissingFor is like Missing, for a promise that need not be in Promises.
func (h *History) MissingFor(p Promise) error { return h.view(p).missing() }

// Torn returns a *Violation if some readers have not all got either all messages of a transaction, or none.
func (h *History) Torn(transactions [][]Message, readers ...string) error {
	got := map[ID]map[string]bool{}
	for _, e := range h.events {
		if e.Kind == Delivered && slices.Contains(readers, e.Subject) {
			if got[e.ID] == nil {
				got[e.ID] = map[string]bool{}
			}
			got[e.ID][e.Subject] = true
		}
	}
	for _, messages := range transactions {
		n := 0
		for _, m := range messages {
			n += len(got[m.ID])
		}
		if n != 0 && n != len(messages)*len(readers) {
			first := messages[0].ID
			return &Violation{"torn", fmt.Sprintf("the readers have only a part of the transaction of %v", first),
				[]ID{first}}
		}
	}
	return nil
}

// Invalid returns the first delivery that is changed, aborted or early, or nil.
func (h *History) Invalid() error { return h.check((*view).invalid) }

// Check returns the first violation of any rule, or nil. All three methods return a *Violation.
func (h *History) Check() error {
	return h.check((*view).invalid, (*view).missing, (*view).repeats, (*view).order)
}

func (h *History) check(checkers ...func(*view) error) error {
	for _, check := range checkers {
		for _, p := range h.Promises {
			if found := check(h.view(p)); found != nil {
				return found
			}
		}
	}
	return nil
}

func (v *view) invalid() error {
	for _, d := range v.deliveries {
		switch sent, ok := v.sent[d.Message]; {
		case !ok:
			return v.violation("changed", "got a message that nobody has sent: %v", d.ID)
		case v.aborted[d.ID]:
			return v.violation("aborted", "got %v", d.ID)
		case d.At-sent < v.Delay:
			return v.violation("early", "got %v before its time", d.ID)
		}
	}
	return nil
}

func (v *view) missing() error {
	got, newest := map[ID]bool{}, map[string]int{}
	for _, d := range v.deliveries {
		if d.Kind == Delivered && d.At >= v.rewound {
			got[d.ID] = true
		}
		if !v.Compacted || d.Producer == v.Keyless {
			continue
		}
		if !v.confirmed[d.ID] { // it may have been stored at any time
			newest[d.CompactionKey()] = math.MaxInt
		} else {
			newest[d.CompactionKey()] = max(newest[d.CompactionKey()], d.Number)
		}
	}
	var lost []ID
	for _, c := range v.confirms {
		if !got[c.ID] && newest[c.CompactionKey()] < c.Number && (v.Before == 0 || c.At < v.Before) {
			lost = append(lost, c.ID)
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return v.violation("lost", fmt.Sprintf("lacks %d of %d confirmed messages, first %%v", len(lost), len(v.confirms)),
		lost[0])
}

func (v *view) repeats() error {
	attempts, last, offsets := map[ID]int{}, map[Message]Event{}, map[int64]Message{}
	for _, d := range v.deliveries {
		attempt, known := attempts[d.ID]
		before, again := last[d.Message]
		switch other, taken := offsets[d.Offset]; {
		case v.Offsets && taken && other != d.Message:
			return v.violation("offset", "got %v and %v at the same offset", other.ID, d.ID)
		case v.Deduplicated && known && attempt != d.Attempt:
			return v.violation("duplicate", "got two attempts of %v", d.ID)
		case !again || v.Offsets && before.Offset == d.Offset:
		case v.Repeats == Never && before.Kind == Delivered:
			return v.violation("duplicate", "got %v twice", d.ID)
		case v.Repeats != Any && !d.Marked:
			return v.violation("unmarked", "got %v again, without the mark of a redelivery", d.ID)
		case v.Settles && before.At < v.idle && v.idle < d.At:
			return v.violation("unsettled", "got %v again, long after its acknowledgement", d.ID)
		}
		attempts[d.ID], last[d.Message], offsets[d.Offset] = d.Attempt, d, d.Message
	}
	return nil
}

// order checks the first deliveries. A message that took several attempts is only ahead of those sent after its
// confirm. A node repeats its unanswered publishes after a failover. If one of them was refused and that answer was
// lost, the queue has 2 1 2.
func (v *view) order() error {
	confirms, seen, newest := map[ID]Event{}, map[ID]bool{}, map[string]ID{}
	for _, c := range v.confirms {
		confirms[c.ID] = c
	}
	for i, d := range v.deliveries {
		if v.Order == Unordered || seen[d.ID] || d.Kind == Requeued {
			continue
		}
		seen[d.ID] = true
		class := d.Producer
		if v.Order == ByKey {
			class = d.Key()
		}
		ahead := newest[class]
		isAhead := func(e Event) bool { return e.ID == ahead }
		switch c, ok := confirms[d.ID]; {
		case d.Number > ahead.Number:
			newest[class] = d.ID
		case !ok || v.Order == UnlessMarked && d.Marked:
		case d.Marked && !v.Pipelined && slices.ContainsFunc(v.deliveries[i:], isAhead):
		case c.Attempt == 0 || v.Pipelined || c.At < v.sent[Message{ID: ahead}]:
			return v.violation("order", "got %v before %v", ahead, d.ID)
		}
	}
	return nil
}
