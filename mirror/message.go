package mirror

import (
	"cmp"
	"time"
)

// A group has three kinds of input and output. Its methods are the events of its own node. A Message goes to the group
// of another node. An Effect is a task for the caller, which is mirror/replica or a simulation.

// A Message is sent from one node's group to another's. A connection delivers messages in order until it breaks.
// Messages of an earlier connection may still arrive, and do no harm. Message.code lists the fields of each kind.
type Message struct {
	Kind  Kind
	Epoch Epoch
	Round uint32 // counts the leader's handshakes; other messages belong to the latest handshake

	Damaged    bool        // the leader runs release 0.1.0, and its log has lost records
	Rebuild    bool        // the mirror is to discard its whole log
	Lossy      Epoch       // as in Decision
	Divergence *Divergence // about the mirror's copy; nil if there is none

	Of         Epoch  // epoch in which the entries were made; 0 if they are settled and the leader has forgotten it
	Version    uint64 // version of the leader's decision
	Prev, Last Index
	Stored     Index // last entry that the mirror has stored
	Committed  Index // last entry that the leader knows to be committed
	Watermark  Index // last entry that may have been delivered, or may be soon
	Runs       []Run // epochs of the leader's log
	Ranges     []Range
	Counts     []DeliveryCount
}

// A Kind is the type of a Message, as it is on the wire.
type Kind uint8

// Kinds of messages.
const (
	Handshake    Kind = iota + 32 // leader: a new round begins; Last and Runs describe the leader's log
	Match                         // mirror: answer to Handshake and Keep. The logs are the same up to Last
	Ship                          // leader: the live entries after Prev up to Last. The caller adds the entries
	Keep                          // leader: only Ranges are live up to Last. The caller adds Ranges and Counts
	Settle                        // leader: Ranges are settled; Counts of other entries
	Watermark                     // leader: a higher watermark. A hand-over repeats it, to get an answer
	WatermarkAck                  // mirror: answer to Watermark
	Ack                           // mirror: a higher Stored
	Resync                        // mirror: entries are missing; the leader must repeat the handshake
	Fenced                        // mirror: the leader is deposed, because Epoch is newer
	Ahead                         // mirror: answer to Handshake. The leader lacks committed entries after Last
)

// An Effect is a task for the group's caller. The caller may keep the slices, which are immutable.
type Effect struct {
	Do         Action
	Fresh      bool  // of a Ship to send: the entries were just appended. Otherwise the caller reads them
	Of         Epoch // epoch in which the entries were made
	Prev, Last Index
	Watermark  Index
	Ranges     []Range
	Counts     []DeliveryCount

	To      NodeID // of Send, like Message
	Message Message
}

// An Action is the type of an Effect.
type Action uint8

// Actions, with the fields that each has.
const (
	Send            Action = iota // Message to To. A Ship that has to be read delays the later messages
	Lead                          // Last, Watermark: lead, with the log. Clients may have had up to Watermark
	Pause                         // append and deliver nothing until Resume. Call Paused
	Resume                        // continue as the leader
	StepDown                      // stop leading: another node leads
	Commit                        // Last: confirm and deliver the entries up to it
	CommitWatermark               // Watermark: committed entries up to it may go to clients
	Fail                          // Last: refuse the entries up to it to their publishers
	Append                        // Prev, Last, Of: append the entries of the Ship at hand
	Truncate                      // Last: forget the entries after it
	SettleRanges                  // Ranges, Counts: settle Ranges in the log, and record Counts
	KeepOnly                      // Last, Ranges, Counts: settle all up to Last except Ranges; replace all Counts
	DeleteLog                     // delete the log: the replica is removed, or is being rebuilt
	CaughtUp                      // Of: the log has all entries of that epoch's leader. See IndexMap.CaughtUp
	Verify                        // have another node repair its copy from this log. Call Verified
	Quarantine                    // Of, Prev, Last: copy the entries after Prev out of the log. Call Quarantined
	Abandon                       // Prev, Last: report that the entries after Prev are dropped as unconfirmed
)

// Effects are the results of one event. The caller applies List in order, and proposes Requests to the consensus group.
// The caller repeats a request until the consensus group has applied it, or a newer decision has arrived.
type Effects struct {
	List     []Effect
	Requests []Request
}

// Reset empties e for the next event and keeps its memory.
func (e *Effects) Reset() {
	clear(e.List)
	clear(e.Requests)
	e.List, e.Requests = e.List[:0], e.Requests[:0]
}

func (e *Effects) add(f Effect) { e.List = append(e.List, f) }

// Options are the settings of all groups of a node. Zero values stand for the defaults.
type Options struct {
	LagTimeout  time.Duration // without progress, after which a mirror leaves the in-sync set; default 1 s
	Retry       time.Duration // pause after a denied request, and longest wait in a hand-over; default 1 s
	RefuseAfter time.Duration // longest wait of a publish for enough mirrors; default 10 s
	Batch       int           // entries read and shipped at once to a mirror that is behind; default 4,096
	MaxInFlight int           // bytes in flight to a queue's mirror before it is left behind; default 16 MiB

	Lag *Lag // nil: no member counts as slow
}

// WithDefaults returns o with defaults in place of zeros. Groups need such Options.
func (o Options) WithDefaults() Options {
	o.LagTimeout = cmp.Or(o.LagTimeout, time.Second)
	o.Retry = cmp.Or(o.Retry, time.Second)
	o.RefuseAfter = cmp.Or(o.RefuseAfter, 10*time.Second)
	o.Batch = cmp.Or(o.Batch, 4096)
	o.MaxInFlight = cmp.Or(o.MaxInFlight, 16<<20)
	return o
}

var kindNames = [...]string{"handshake", "match", "ship", "keep", "settle", "watermark", "watermark-ack", "ack",
	"resync", "fenced", "ahead"}

func (k Kind) String() string { return kindNames[k-Handshake] }

var actionNames = [...]string{"send", "lead", "pause", "resume", "step-down", "commit", "commit-watermark", "fail",
	"append", "truncate", "settle-ranges", "keep-only", "delete-log", "caught-up", "verify", "quarantine", "abandon"}

func (a Action) String() string { return actionNames[a] }
