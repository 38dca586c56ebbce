package queue

import (
	"iter"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// A logState has a queue's log, together with the confirms and settlements that depend on the log. All priorities share
// the log.
type logState struct {
	log      Log
	levels   seqset.Levels // of the messages in cold parts; nil if the queue has no priorities
	pending  pendingConfirms
	appended bool // the log has something to submit

	settleFrom, settleTo uint64 // range of settled messages not yet passed to the log; none if settleTo is 0

	delivered, deliveredLogged uint64 // highest number delivered after a wait, and the highest passed to the log
	maybeDelivered             uint64 // highest number that may have been delivered before a restart

	// Writes have failed within this range. Without mirrors these messages may be delivered all the same.
	failedFrom, failedTo uint64

	sticky    bool   // see state.setStickyFailure
	clearedAt uint64 // the highest number at the last ClearFailure

	lost seqset.Ranges // the losses that the engine knows of

	undelivered *seqset.Bitmap   // undelivered.all; nil if there are no undelivered dead letters
	inFlight    *lettersInFlight // nil until the first dead letter

	// These are set if the log keeps settled messages, so that the queue can be rewound.

	acked    *seqset.Bitmap // the acknowledged set: the log may have these numbers, but the queue does not
	progress *progressLog
	retained *retainedMessages   // nil in a subscription
	changed  bool                // the subject of progress has changed in this batch
	letters  map[uint64]struct{} // messages whose dead letters are on their first attempt
}

// addDeadLetter records that a message stays in the log until its dead letter is safe.
func (ls *logState) addDeadLetter(seq uint64) {
	if ls.acked == nil {
		return
	}
	container.Put(&ls.letters, seq, struct{}{})
}

// lacks reports whether a message is not in the log, because it could not be written.
func (ls *logState) lacks(seq uint64) bool {
	if seq < ls.failedFrom || seq > ls.failedTo {
		return false
	}
	n, _ := ls.log.Count(seq, seq)
	return n == 0
}

// isMasked reports whether a number is acknowledged, or belongs to an undelivered dead letter. The log may have a
// masked number, but cold parts skip the number.
func (ls *logState) isMasked(seq uint64) bool { return ls.acked.Has(seq) || ls.undelivered.Has(seq) }

// masksAny reports whether any number may be masked.
func (ls *logState) masksAny() bool { return ls.acked != nil || ls.undelivered != nil }

// nextUnmasked returns the first run of unmasked numbers from n on. first is seqset.None if there is no such run.
func (ls *logState) nextUnmasked(n uint64) (first, last uint64) {
	for {
		first = ls.acked.Next(n, false)
		n = ls.undelivered.Next(first, false)
		if n == first {
			return first, min(ls.acked.Next(n, true), ls.undelivered.Next(n, true)) - 1
		}
	}
}

// unmaskedRuns yields each run of unmasked numbers within [from, to]. The loop's body may mask the numbers that it
// gets.
func (ls *logState) unmaskedRuns(from, to uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(from, to uint64) bool) {
		to := min(to, seqset.Max)
		for first, last := ls.nextUnmasked(from); first <= to; first, last = ls.nextUnmasked(last + 1) {
			if !yield(first, min(last, to)) {
				return
			}
		}
	}
}

// eachUnmasked calls yield for each of the shownRuns.
func (ls *logState) eachUnmasked(from, to uint64, yield func(from, to uint64)) {
	if !ls.masksAny() {
		yield(from, to)
		return
	}
	for from, to := range ls.unmaskedRuns(from, to) {
		yield(from, to)
	}
}

// unmasked returns the numbers in seqs that are not masked.
func (ls *logState) unmasked(seqs []uint64) []uint64 {
	if !ls.masksAny() {
		return seqs
	}
	return slices.DeleteFunc(slices.Clone(seqs), ls.isMasked)
}

// done settles message seq. Consecutive numbers are collected and passed to the log as one range, see flushSettled.
func (ls *logState) done(seq uint64) {
	if ls.settleTo != 0 && seq == ls.settleTo+1 {
		ls.settleTo = seq
		return
	}
	ls.flushSettled()
	ls.settleFrom, ls.settleTo = seq, seq
}

func (ls *logState) flushSettled() {
	if ls.settleTo != 0 {
		ls.settle(ls.settleFrom, ls.settleTo)
		ls.settleTo = 0
	}
}

func (ls *logState) settle(from, to uint64) {
	ls.log.Settle(from, to)
	ls.levels.Clear(from, to)
	ls.pending.settled(from, to)
	ls.appended = true
}

// submit submits the log if it has changed. If the disk is behind, the result is a channel for publishers to wait for.
func (ls *logState) submit() (slow <-chan struct{}) {
	if !ls.appended {
		return nil
	}
	ls.appended = false
	return ls.log.Submit()
}

// origin returns a reference to a message in the log, for a message in another queue that replaces it. The result is
// nil if the message may not be on disk yet.
func (ls *logState) origin(seq uint64) *store.Origin {
	if seq > ls.pending.safe {
		return nil
	}
	o := ls.log.Origin(seq)
	return &o
}

// A cold part is the tail of a level's ready messages that is on disk only. The queue keeps only its extent. The
// messages are in the log, in order. While there is a cold part, new messages are appended to the cold part. When the
// hot part runs low, the beginning of the cold part is read.
type cold struct {
	extent
	counted   amount // the amount that the queue's totals include
	expires   bool   // some of its messages may expire
	reading   *read  // the read in progress; nil if there is none, or if its result is obsolete
	readAhead readAhead

	// detached holds the body sizes of messages that have left the middle of the cold part but are still in the log.
	// Such a message is reserved, or delivered out of turn, or its dead letter is in flight. The extent may have moved
	// past the message since. A message that is settled during a read is listed in settledInRead, and removed from
	// detached after the read.
	detached      map[uint64]int
	settledInRead []uint64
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

// add counts the message of an item, which may be evicted, n times; n may be negative.
func (a *amount) add(it *item, n int) {
	size, persistent := it.body()
	a.n += n
	a.bytes += int64(n * size)
	if persistent {
		a.persistent.n += n
		a.persistent.bytes += int64(n * size)
	}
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
	toPageIn    purpose = iota // move the beginning to the hot part
	toExpire                   // drop the messages
	toScan                     // find their keys
	toSelect                   // find those that consumers select
	toReadAhead                // deliver them out of turn
)

// holds reports whether seq is within the extent. A ready message of the same level is then in the cold part.
func (c *cold) holds(seq uint64) bool { return c != nil && seq >= c.first && seq <= c.last }

// count adds a message to the amount n times; n may be negative. A new message must be the last one.
func (c *cold) count(it *item, n int) {
	c.add(it, n)
	c.expires = c.expires || it.expires != 0
}

// detach records that a message within the extent has left the cold part, and will be settled later.
func (c *cold) detach(seq uint64, size int) {
	container.Put(&c.detached, seq, size)
	c.readAhead.drop(seq)
}

// settled records that message seq, which may be detached, is settled.
func (c *cold) settled(seq uint64) {
	if c == nil || c.detached == nil {
		return
	}
	if _, detached := c.detached[seq]; detached && c.reading != nil {
		c.settledInRead = append(c.settledInRead, seq)
	} else {
		delete(c.detached, seq)
	}
}

// unread ends the read in progress. A result that arrives later is discarded.
func (c *cold) unread() {
	c.reading = nil
	for _, seq := range c.settledInRead {
		delete(c.detached, seq)
	}
	c.settledInRead = nil
}

// runs calls yield for each range of a level's message numbers within [from, to]. A range may include detached or
// settled messages, but no masked numbers.
func (ls *logState) runs(level uint8, from, to uint64, yield func(from, to uint64)) {
	if ls.levels == nil {
		ls.eachUnmasked(from, to, yield)
		return
	}
	ls.levels.Runs(level, from, to, func(from, to uint64) bool {
		yield(from, to)
		return true
	})
}

// live returns how many messages the cold part of a level has in the range [from, to].
func (ls *logState) live(level uint8, c *cold, from, to uint64) (n int) {
	ls.runs(level, from, to, func(from, to uint64) {
		there := int(to - from + 1)
		if ls.levels == nil {
			there, _ = ls.log.Count(from, to)
		}
		n += there
	})
	for seq := range c.detached {
		if seq >= from && seq <= to && !slices.Contains(c.settledInRead, seq) {
			n--
		}
	}
	return n
}

// forgetUnwritten removes the messages of a level within [from, to] from levels, if the log does not have them.
func (ls *logState) forgetUnwritten(level uint8, from, to uint64) {
	ls.levels.Runs(level, from, to, func(from, to uint64) bool {
		for ; from <= to; from++ {
			if there, _ := ls.log.Count(from, from); there == 0 {
				ls.levels.Clear(from, from)
			}
		}
		return true
	})
}

// recount recomputes the amount of a level's cold part after some of its messages could not be written.
func (ls *logState) recount(level uint8, c *cold) {
	ls.flushSettled()
	c.unread()
	c.readAhead.clear()
	ls.forgetUnwritten(level, max(c.first, ls.pending.safe+1), c.last)
	c.bytes = 0
	ls.runs(level, c.first, c.last, func(from, to uint64) {
		_, bytes := ls.log.Count(from, to)
		c.bytes += bytes
	})
	for seq, size := range c.detached {
		if there, _ := ls.log.Count(seq, seq); there == 0 {
			delete(c.detached, seq)
		} else if c.holds(seq) {
			c.bytes -= int64(size)
		}
	}
	c.n = ls.live(level, c, c.first, c.last)
	c.persistent.atMost(c.n, c.bytes)
}

// discard settles the messages in the cold part of a level up to number last, and forgets their annotations. The caller
// must update the amount.
func (ls *logState) discard(level uint8, c *cold, last uint64, annotations *annotationTable) {
	ls.flushSettled()
	settle := func(from, to uint64) {
		ls.settle(from, to)
		annotations.forgetRange(from, to)
	}
	detached := slices.Sorted(maps.Keys(c.detached))
	ls.runs(level, c.first, last, func(from, to uint64) {
		for ; len(detached) > 0 && detached[0] <= to; detached = detached[1:] {
			if seq := detached[0]; seq >= from {
				if seq > from {
					settle(from, seq-1)
				}
				from = seq + 1
			}
		}
		if from <= to {
			settle(from, to)
		}
	})
}

// read reads the first messages of a level's cold part in the range [from, to], as Log.Read does. The read may cover
// only some of the messages, which may be settled before they are read. So an empty list does not mean the end: next is
// the number at which the following read begins.
func (ls *logState) read(level uint8, c *cold, from, to uint64, maxBytes int,
	done func(list []store.Message, next uint64, err error),
) {
	answer := func(list []store.Message, err error) {
		if len(list) > 0 {
			to = list[len(list)-1].Seq
		}
		done(list, to+1, err)
	}
	most, runs := fetchMax, func(yield func(from, to uint64) bool) { ls.unmaskedRuns(from, to)(yield) }
	switch {
	case ls.levels != nil:
		most = min(most, 16+int(int64(maxBytes)*int64(c.n)/max(c.bytes, 1))) // about as many as fit in maxBytes
		runs = func(yield func(from, to uint64) bool) { ls.levels.Runs(level, from, to, yield) }
	case !ls.masksAny():
		ls.log.Read(from, to, maxBytes, answer)
		return
	default:
		var last uint64
		from, last = ls.nextUnmasked(from)
		if end := min(to, last); from <= to && (end == to || end-from >= fetchMax) {
			to = end
			ls.log.Read(from, to, maxBytes, answer)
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
	ls.log.ReadEach(seqs, maxBytes, answer)
}
