package queue

import (
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// A shelf is a queue's log, with the messages of all priorities, and the confirms and settlements that depend
// on it.
type shelf struct {
	log      Log
	levels   levels // of the messages in cold parts; nil if the queue has no priorities
	pending  pendingConfirms
	appended bool // the log has something to submit

	settleFrom, settleTo uint64 // a run of settled messages that the log does not know of yet; none if settleTo is 0

	out, outLogged uint64 // highest number that was delivered after a wait, and the one that the log knows of
	seen           uint64 // highest number that may have been delivered before a restart
}

// done settles message seq in the log, with its neighbours if they follow.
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

// origin names a message in the log, for one in another queue that takes its place; nil while it may not be on
// disk yet.
func (sh *shelf) origin(seq uint64) *store.Origin {
	if seq > sh.pending.safe {
		return nil
	}
	o := sh.log.Origin(seq)
	return &o
}

// A cold part is the ready messages of a level that are behind those in memory: of them only the extent is known here,
// the messages are in the log, in order. While there is a cold part new messages join it; when the hot part runs low,
// the beginning of the cold part is read.
type cold struct {
	extent
	tallied amount // the part that the queue's sums include
	expires bool   // something in it may expire
	reading *read  // the read under way; nil if there is none whose result still counts

	// away are messages between the ends that do not belong to the cold part any more, though the log still has them:
	// their dead letters are on their way. With their sizes. What is settled while something is being read is taken out
	// after that.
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

// A read is a part of a cold part on its way into memory.
type read struct {
	due []uint64 // numbers of messages whose time is up, which are to be dropped; nil: the beginning, for consumers
}

// holds reports whether message seq, which is of the same level, is in the cold part if it is ready at all.
func (c *cold) holds(seq uint64) bool { return c != nil && seq >= c.first && seq <= c.last }

// count counts a message n times. One that is new must be the last.
func (c *cold) count(it *item, m *amqp.Message, n int) {
	c.n += n
	c.bytes += int64(n * m.Size)
	c.persistent.add(m, n)
	c.expires = c.expires || it.expires != 0
}

// detach notes that a message between the ends is not of the cold part any more, and is settled later.
func (c *cold) detach(it *item) {
	if c.detached == nil {
		c.detached = make(map[uint64]int)
	}
	c.detached[it.seq] = it.msg.Size
}

// settled notes that message seq, which may be away, is settled.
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

// unread ends the read under way: its result does not count any more.
func (c *cold) unread() {
	c.reading = nil
	for _, seq := range c.landed {
		delete(c.detached, seq)
	}
	c.landed = nil
}

// runs calls yield for the numbers from from to to of a level's messages, as runs of which some may be away or settled.
func (sh *shelf) runs(level uint8, from, to uint64, yield func(from, to uint64)) {
	if sh.levels == nil {
		yield(from, to)
		return
	}
	sh.levels.runs(level, from, to, func(from, to uint64) bool {
		yield(from, to)
		return true
	})
}

// live returns how many messages of the cold part of a level there are from from to to.
func (sh *shelf) live(level uint8, c *cold, from, to uint64) (n int) {
	if sh.levels == nil {
		n, _ = sh.log.Count(from, to)
	} else {
		sh.runs(level, from, to, func(from, to uint64) { n += int(to - from + 1) })
	}
	for seq := range c.detached {
		if seq >= from && seq <= to && !slices.Contains(c.landed, seq) {
			n--
		}
	}
	return n
}

// recount finds out what is left of the cold part of a level when some of it did not get to the disk.
func (sh *shelf) recount(level uint8, c *cold) {
	sh.flushSettled()
	c.unread()
	sh.levels.runs(level, max(c.first, sh.pending.safe+1), c.last, func(from, to uint64) bool {
		for ; from <= to; from++ {
			if there, _ := sh.log.Count(from, from); there == 0 {
				sh.levels.clear(from, from)
			}
		}
		return true
	})
	c.bytes = 0
	sh.runs(level, c.first, c.last, func(from, to uint64) {
		_, bytes := sh.log.Count(from, to)
		c.bytes += bytes
	})
	for seq, size := range c.detached {
		if there, _ := sh.log.Count(seq, seq); there > 0 {
			c.bytes -= int64(size)
		} else {
			delete(c.detached, seq)
		}
	}
	c.n = sh.live(level, c, c.first, c.last)
	if p := &c.persistent; p.n > c.n {
		p.n, p.bytes = c.n, c.bytes
	}
}

// purge settles all messages in the cold part of a level.
func (sh *shelf) purge(level uint8, c *cold) {
	sh.flushSettled()
	detached := slices.Sorted(maps.Keys(c.detached))
	sh.runs(level, c.first, c.last, func(from, to uint64) {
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
	c.n = 0
}

// read reads the first messages of the cold part of a level from from to to, as Log.Read does.
func (sh *shelf) read(level uint8, c *cold, from, to uint64, maxBytes int, done func([]store.Message, error)) {
	if sh.levels == nil {
		sh.log.Read(from, to, maxBytes, done)
		return
	}
	most := min(fetchMax, 16+int(int64(maxBytes)*int64(c.n)/max(c.bytes, 1))) // about as many as have maxBytes
	seqs := make([]uint64, 0, most)
	sh.levels.runs(level, from, to, func(from, to uint64) bool {
		for ; from <= to && len(seqs) < most; from++ {
			seqs = append(seqs, from)
		}
		return len(seqs) < most
	})
	sh.log.ReadEach(seqs, maxBytes, done)
}
