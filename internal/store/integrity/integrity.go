// Package integrity records what happens to the messages on a node's disk: damage that is found, messages that are
// repaired, and messages that are lost. Each incident becomes a line in the log, a part of the counters for metrics,
// and a part of an entry that stays until an operator dismisses it.
//
// internal/node makes the Recorder. The broker, the mirrors and the scrubber report to it; the management API and the
// metrics read it. The package finds and repairs nothing itself.
//
// check.go has the report of `mqctl check`, which both programs need.
package integrity

import (
	"context"
	"fmt"
	"log/slog"
	"time"
)

// A Kind is the type of an incident.
type Kind uint8

const (
	// Found means that messages, or a file, of this node are damaged or missing. Repaired or Lost may follow.
	Found Kind = iota
	// Repaired means that this node has good data again.
	Repaired
	// Lost means that no copy of the messages is left.
	Lost
	// Divergent means that this node has quarantined messages which their queue's leader lacks, and which may or may
	// not be confirmed ones.
	Divergent
)

// A Subject is what an incident concerns: a queue, the messages that an exchange holds, or else a file.
type Subject struct {
	VHost    string `json:"vhost,omitempty"`
	Queue    string `json:"queue,omitempty"`
	Exchange string `json:"exchange,omitempty"`
	File     string `json:"file,omitempty"`
}

// Attrs returns the keys and values that name s in a line of the log.
func (s Subject) Attrs() (args []any) {
	all := [...][2]string{{"queue", s.Queue}, {"exchange", s.Exchange}, {"vhost", s.VHost}, {"file", s.File}}
	for _, a := range all {
		if a[1] != "" {
			args = append(args, a[0], a[1])
		}
	}
	return args
}

// String names s in a sentence.
func (s Subject) String() string {
	switch {
	case s.Queue != "":
		return fmt.Sprintf("queue '%s' in vhost '%s'", s.Queue, s.VHost)
	case s.Exchange != "":
		return fmt.Sprintf("exchange '%s' in vhost '%s'", s.Exchange, s.VHost)
	}
	return "file " + s.File
}

// A Stop is a queue that damage keeps from going on.
type Stop struct {
	Subject
	Cause StopCause
	Peer  string // with Contradiction: the node of the other copy
}

// A StopCause is the reason for a Stop, as the management API gives it.
type StopCause string

// The causes.
const (
	BadBlock      StopCause = "bad_block"     // a read of the only copy waits for the disk
	AwaitedCopy   StopCause = "awaited_copy"  // a node or a disk that may have an unreadable entry does not answer
	Contradiction StopCause = "contradiction" // another copy contradicts that of this node, which leads
	Incomplete    StopCause = "incomplete"    // this node's copy cannot name its losses, and no other copy leads
)

// Reason returns the cause of a Stop on a node, as a clause.
func (s *Stop) Reason(node string) string {
	switch s.Cause {
	case BadBlock:
		return "the disk of " + node + " fails to read a message"
	case AwaitedCopy:
		return "a message is unreadable on " + node + ", and a node or a disk that may have a copy does not answer"
	case Contradiction:
		return "the copies on " + node + " and " + s.Peer + " contradict each other"
	}
	return "the copy on " + node + " has lost records, and no other copy can take over"
}

// An Incident is one event.
type Incident struct {
	Kind Kind
	Subject
	// Messages is the number of messages. It is 0 if the number is unknown, as for a file.
	Messages int64
	Inexact  bool   // Messages is an upper bound
	Offsets  *Range // of a stream's lost messages. Offsets that were reported before are not counted again
	Peer     string // name of the other node that is concerned, if any
	Cause    string // a few words, such as "unreadable on disk"
	Err      error  // for the log only; may be nil
}

// A Range is the offsets from First to Last, inclusive.
type Range struct{ First, Last uint64 }

// An Entry is the sum of the incidents of one subject. For a file each incident counts as 1.
type Entry struct {
	Subject
	Found    int64 `json:"found,omitempty"`
	Repaired int64 `json:"repaired,omitempty"`
	Lost     int64 `json:"lost,omitempty"`
	// PossiblyLost is the upper bound of the losses whose size is unknown, in addition to Lost.
	PossiblyLost int64 `json:"possibly_lost,omitempty"`
	// UnknownLoss means that a file has lost data which may have been messages of any queue.
	UnknownLoss bool `json:"unknown_loss,omitempty"`
	// Divergent is the number of messages that the leader lacked, and that wait in quarantine for the operator.
	Divergent int64 `json:"in_doubt,omitempty"`

	Peer    string    `json:"peer,omitempty"`  // the other node that was concerned last
	Cause   string    `json:"cause,omitempty"` // of the last loss; without a loss, of the last damage
	First   time.Time `json:"first"`
	Last    time.Time `json:"last"`
	Offsets []Range   `json:"offsets,omitempty"` // counted as lost; the newest offsetsMax
}

// IsLoss reports whether messages are lost, or may be lost.
func (e *Entry) IsLoss() bool { return e.Lost+e.PossiblyLost > 0 || e.UnknownLoss }

// Totals count the incidents since the process began. Dismissing an entry does not change them.
type Totals struct {
	FoundMessages, RepairedMessages int64
	FoundFiles, RepairedFiles       int64
	Lost, PossiblyLost              int64 // messages
	Losses                          int   // present entries for which IsLoss is true
}

// offsetsMax limits Entry.Offsets.
const offsetsMax = 16

// count adds an incident to e and to t. It returns false if the incident was counted before.
func (e *Entry) count(in *Incident, t *Totals) bool {
	n, found, repaired := in.Messages, &t.FoundMessages, &t.RepairedMessages
	if n == 0 && in.Queue == "" && in.Exchange == "" {
		n, found, repaired = 1, &t.FoundFiles, &t.RepairedFiles
	}
	if r := in.Offsets; r != nil {
		for _, old := range e.Offsets {
			if from, to := max(r.First, old.First), min(r.Last, old.Last); from <= to {
				n -= int64(to - from + 1)
			}
		}
		if n <= 0 {
			return false
		}
		e.Offsets = append(e.Offsets[max(0, len(e.Offsets)+1-offsetsMax):], *r)
	}
	switch {
	case in.Kind == Found:
		e.Found, *found = e.Found+n, *found+n
	case in.Kind == Repaired:
		e.Repaired, *repaired = e.Repaired+n, *repaired+n
	case in.Kind == Divergent:
		e.Divergent += n
	case in.Messages == 0:
		e.UnknownLoss = true
	case in.Inexact:
		e.PossiblyLost, t.PossiblyLost = e.PossiblyLost+n, t.PossiblyLost+n
	default:
		e.Lost, t.Lost = e.Lost+n, t.Lost+n
	}
	if in.Peer != "" {
		e.Peer = in.Peer
	}
	if in.Kind == Lost || in.Kind == Found && !e.IsLoss() {
		e.Cause = in.Cause
	}
	return true
}

// write writes the incident's line.
func (in *Incident) write(log *slog.Logger) {
	level, text := slog.LevelError, "messages lost"
	switch {
	case in.Kind == Found:
		text = "damaged message log"
	case in.Kind == Repaired:
		level, text = slog.LevelWarn, "message log repaired"
	case in.Kind == Divergent:
		text = "messages that other copies lack are divergent, and in quarantine: 'mqctl quarantine list' shows them"
	case in.Offsets != nil:
		text = "messages of a stream skipped"
	case in.Messages == 0:
		text = "messages of unknown queues may be lost"
	case in.Inexact:
		text = "messages may be lost"
	}
	if in.Cause != "" {
		text += ": " + in.Cause
	}
	args := in.Attrs()
	if r := in.Offsets; r != nil {
		args = append(args, "first_offset", r.First, "last_offset", r.Last)
	}
	if in.Inexact && in.Messages > 0 {
		args = append(args, "messages_at_most", in.Messages)
	} else if in.Messages > 0 {
		args = append(args, "messages", in.Messages)
	}
	if in.Peer != "" {
		args = append(args, "node", in.Peer)
	}
	if in.Err != nil {
		args = append(args, "error", in.Err)
	}
	log.Log(context.Background(), level, text, args...)
}
