package queue

import (
	"iter"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// A shelf is a queue's log, which has the messages of all priorities, together with the confirms and settlements that
// depend on it.
type shelf struct {
	log      Log
	levels   levels // of the messages in cold parts; nil if the queue has no priorities
	pending  pendingConfirms
	appended bool // the log has something to submit

	settleFrom, settleTo uint64 // range of settled messages not yet passed to the log; none if settleTo is 0

	out, outLogged uint64 // highest number delivered after a wait, and the highest passed to the log
	seen           uint64 // highest number that may have been delivered before a restart

	strays   *seqset.Bitmap   // strays.all, which are hidden like the numbers in hidden; nil if there are none
	inFlight *lettersInFlight // nil until the first dead letter

	// These are set if the log keeps settled messages, so that the queue can be rewound.

	hidden   *seqset.Bitmap // numbers that the log may have, but that are no messages of the queue
	progress *progressLog
	archive  *archive            // nil in a subscription
	changed  bool                // the subject of progress has changed in this batch
	letters  map[uint64]struct{} // messages whose dead letters are on their first attempt
}

// leaves records that a message stays in the log until its dead letter is safe.
func (sh *shelf) leaves(seq uint64) {
	if sh.hidden == nil {
		return
	}
	if sh.letters == nil {
		sh.letters = map[uint64]struct{}{}
	}
	sh.letters[seq] = struct{}{}
}

// hides reports whether a number is hidden, or that of a stray.
func (sh *shelf) hides(seq uint64) bool { return sh.hidden.Has(seq) || sh.strays.Has(seq) }

// hidesAny reports whether hides may be true for any number.
func (sh *shelf) hidesAny() bool { return sh.hidden != nil || sh.strays != nil }

// nextShown returns the first run of numbers from n on for which hides is false. first is seqset.None if there is none.
func (sh *shelf) nextShown(n uint64) (first, last uint64) {
	for {
		first = sh.hidden.Next(n, false)
		n = sh.strays.Next(first, false)
		if n == first {
			return first, min(sh.hidden.Next(n, true), sh.strays.Next(n, true)) - 1
		}
	}
}

// shownRuns yields each run of numbers within [from, to] for which hides is false. The loop's body may hide the numbers
// that it gets.
func (sh *shelf) shownRuns(from, to uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(from, to uint64) bool) {
		to := min(to, seqset.Max)
		for first, last := sh.nextShown(from); first <= to; first, last = sh.nextShown(last + 1) {
			if !yield(first, min(last, to)) {
				return
			}
		}
	}
}

// shown calls yield for each of the shownRuns.
func (sh *shelf) shown(from, to uint64, yield func(from, to uint64)) {
	if !sh.hidesAny() {
		yield(from, to)
		return
	}
	for from, to := range sh.shownRuns(from, to) {
		yield(from, to)
	}
}

// unhidden returns those of seqs that are not hidden.
func (sh *shelf) unhidden(seqs []uint64) []uint64 {
	if !sh.hidesAny() {
		return seqs
	}
	return slices.DeleteFunc(slices.Clone(seqs), sh.hides)
}

// done settles message seq. Consecutive numbers are collected and passed to the log as one range, see flushSettled.
func (sh *shelf) done(seq uint64) {
	if sh.settleTo != 0 && seq == sh.settleTo+1 {
		sh.settleTo = seq
		return
	}
	sh.flushSettled()
	sh.settleFrom, sh.settleTo = seq, seq
}

func (sh *shelf) flushSettled() {
	if sh.settleTo != 0 {
		sh.settle(sh.settleFrom, sh.settleTo)
		sh.settleTo = 0
	}
}

func (sh *shelf) settle(from, to uint64) {
	sh.log.Settle(from, to)
	sh.levels.clear(from, to)
	sh.pending.settled(from, to)
	sh.appended = true
}

// submit submits the log if it has changed. If the disk is behind, the result is a channel for publishers to wait for.
func (sh *shelf) submit() (slow <-chan struct{}) {
	if !sh.appended {
		return nil
	}
	sh.appended = false
	return sh.log.Submit()
}

// origin returns a reference to a message in the log, for a message in another queue that replaces it. It returns nil
// if the message may not be on disk yet.
func (sh *shelf) origin(seq uint64) *store.Origin {
	if seq > sh.pending.safe {
		return nil
	}
	o := sh.log.Origin(seq)
	return &o
}

// A cold part is the tail of a level's ready messages that is on disk only. The queue keeps only its extent; the
// messages are in the log, in order. While there is a cold part, new messages are appended to it. When the hot part
// runs low, the beginning of the cold part is read.
type cold struct {
	extent
	tallied amount // the amount that the queue's totals include
	expires bool   // some of its messages may expire
	reading *read  // the read in progress; nil if there is none, or if its result is obsolete
	picks   picks

	// detached holds the body sizes of messages that have left the middle of the cold part but are still in the log:
	// they are lent, delivered out of turn, or their dead letters are in flight. The extent may have moved past them
	// since. A message that is settled during a read is listed in landed, and removed from detached after the read.
	detached map[uint64]int
	landed   []uint64
}

type extent struct {
	first, last uint64
	amount
}

// An amount is a number of messages.
type amount struct {
	n          int
	bytes      int64 // of bodies
	persistent share
}

// change adds to a the difference between from and to.
func (a *amount) change(from, to amount) {
	a.n += to.n - from.n
	a.bytes += to.bytes - from.bytes
	a.persistent.n += to.persistent.n - from.persistent.n
	a.persistent.bytes += to.persistent.bytes - from.persistent.bytes
}

// A read is a request to load messages of a cold part into memory.
type read struct {
	purpose purpose
	seqs    []uint64 // of the messages, ascending; nil: all from the number from on, or from the beginning
	from    uint64
	memory  int64 // estimate for the result, in bytes
}

type purpose uint8

const (
	toThaw   purpose = iota // move the beginning to the hot part
	toExpire                // drop the messages
	toScan                  // find their keys
	toSift                  // find those that consumers select
	toPick                  // deliver them out of turn
)

// holds reports whether seq is within the extent. A ready message of the same level is then in the cold part.
func (c *cold) holds(seq uint64) bool { return c != nil && seq >= c.first && seq <= c.last }

// count adds a message to the amount n times; n may be negative. A new message must be the last one.
func (c *cold) count(it *item, m *amqp.Message, n int) {
	c.n += n
	c.bytes += int64(n * m.Size)
	c.persistent.add(m, n)
	c.expires = c.expires || it.expires != 0
}

// detach records that a message within the extent has left the cold part, and will be settled later.
func (c *cold) detach(seq uint64, size int) {
	if c.detached == nil {
		c.detached = make(map[uint64]int)
	}
	c.detached[seq] = size
	c.picks.drop(seq)
}

// settled records that message seq, which may be detached, is settled.
func (c *cold) settled(seq uint64) {
	if c == nil || c.detached == nil {
		return
	}
	if _, detached := c.detached[seq]; detached && c.reading != nil {
		c.landed = append(c.landed, seq)
	} else {
		delete(c.detached, seq)
	}
}

// unread ends the read in progress. A result that arrives later is discarded.
func (c *cold) unread() {
	c.reading = nil
	for _, seq := range c.landed {
		delete(c.detached, seq)
	}
	c.landed = nil
}

// runs calls yield for each range of a level's message numbers within [from, to]. A range may include detached or
// settled messages, but no hidden ones.
func (sh *shelf) runs(level uint8, from, to uint64, yield func(from, to uint64)) {
	if sh.levels == nil {
		sh.shown(from, to, yield)
		return
	}
	sh.levels.runs(level, from, to, func(from, to uint64) bool {
		yield(from, to)
		return true
	})
}

// live returns how many messages the cold part of a level has in the range [from, to].
func (sh *shelf) live(level uint8, c *cold, from, to uint64) (n int) {
	sh.runs(level, from, to, func(from, to uint64) {
		there := int(to - from + 1)
		if sh.levels == nil {
			there, _ = sh.log.Count(from, to)
		}
		n += there
	})
	for seq := range c.detached {
		if seq >= from && seq <= to && !slices.Contains(c.landed, seq) {
			n--
		}
	}
	return n
}

// forgetUnwritten removes the messages of a level within [from, to] from levels, if the log does not have them.
func (sh *shelf) forgetUnwritten(level uint8, from, to uint64) {
	sh.levels.runs(level, from, to, func(from, to uint64) bool {
		for ; from <= to; from++ {
			if there, _ := sh.log.Count(from, from); there == 0 {
				sh.levels.clear(from, from)
			}
		}
		return true
	})
}

// recount recomputes the amount of a level's cold part after some of its messages could not be written.
func (sh *shelf) recount(level uint8, c *cold) {
	sh.flushSettled()
	c.unread()
	c.picks.clear()
	sh.forgetUnwritten(level, max(c.first, sh.pending.safe+1), c.last)
	c.bytes = 0
	sh.runs(level, c.first, c.last, func(from, to uint64) {
		_, bytes := sh.log.Count(from, to)
		c.bytes += bytes
	})
	for seq, size := range c.detached {
		if there, _ := sh.log.Count(seq, seq); there == 0 {
			delete(c.detached, seq)
		} else if c.holds(seq) {
			c.bytes -= int64(size)
		}
	}
	c.n = sh.live(level, c, c.first, c.last)
	c.persistent.atMost(c.n, c.bytes)
}

// discard settles the messages in the cold part of a level up to number last. The caller must update the amount.
func (sh *shelf) discard(level uint8, c *cold, last uint64) {
	sh.flushSettled()
	detached := slices.Sorted(maps.Keys(c.detached))
	sh.runs(level, c.first, last, func(from, to uint64) {
		for ; len(detached) > 0 && detached[0] <= to; detached = detached[1:] {
			if seq := detached[0]; seq >= from {
				if seq > from {
					sh.settle(from, seq-1)
				}
				from = seq + 1
			}
		}
		if from <= to {
			sh.settle(from, to)
		}
	})
}

// read reads the first messages of a level's cold part in the range [from, to], as Log.Read does. It may request only
// some of them, and those may be settled before they are read. So an empty list does not mean the end: next is the
// number at which the following read begins.
func (sh *shelf) read(level uint8, c *cold, from, to uint64, maxBytes int,
	done func(list []store.Message, next uint64, err error),
) {
	answer := func(list []store.Message, err error) {
		if len(list) > 0 {
			to = list[len(list)-1].Seq
		}
		done(list, to+1, err)
	}
	most, runs := fetchMax, func(yield func(from, to uint64) bool) { sh.shownRuns(from, to)(yield) }
	switch {
	case sh.levels != nil:
		most = min(most, 16+int(int64(maxBytes)*int64(c.n)/max(c.bytes, 1))) // about as many as fit in maxBytes
		runs = func(yield func(from, to uint64) bool) { sh.levels.runs(level, from, to, yield) }
	case !sh.hidesAny():
		sh.log.Read(from, to, maxBytes, answer)
		return
	default:
		var last uint64
		from, last = sh.nextShown(from)
		if end := min(to, last); from <= to && (end == to || end-from >= fetchMax) {
			to = end
			sh.log.Read(from, to, maxBytes, answer)
			return
		}
	}
	seqs := make([]uint64, 0, most)
	runs(func(from, to uint64) bool {
		for ; from <= to && len(seqs) < most; from++ {
			seqs = append(seqs, from)
		}
		return len(seqs) < most
	})
	if len(seqs) == most {
		to = seqs[most-1]
	}
	sh.log.ReadEach(seqs, maxBytes, answer)
}
