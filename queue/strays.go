package queue

import (
	"slices"

	"github.com/warrenmq/warren/internal/store"
)

// strays are messages that died and whose dead letters could not be kept where they went, mostly because nobody
// served a queue there for a while. Their letters are sent again, in the order in which they failed: all of
// them in one round, and after a pause those that have failed once more. The messages are in the log; here are
// only their numbers.
//
// After a restart of the node, or when another one serves the queue, they are ready again.
type strays struct {
	failed []stray // to be sent in the next round
	round  []stray // to be sent in this one
	flying int     // those at the head of round that are being read, and then those that are on their way
	at     int64   // when the next round begins; 0: not before this one is over
	pause  int64   // until the next one, milliseconds
}

type stray struct {
	seq uint64
	why uint8 // as Reason.Index says it
}

const (
	strayFirst = 1_000 // milliseconds before the first round; each pause after that is twice as long,
	strayLast  = 32_000
)

// landed is called when it is known what became of a dead letter whose message is in the log.
func (s *state) landed(ev *Event) {
	if ev.again {
		s.strays.flying--
	}
	if ev.kind == kindArrived {
		level, _ := s.coldLevel(ev.seq) // it may be away from there
		s.done(&item{seq: ev.seq, level: level, logged: true})
		return
	}
	if s.strays == nil {
		s.strays = &strays{pause: strayFirst}
	}
	s.strays.failed = append(s.strays.failed, stray{ev.seq, ev.why})
}

// resend has the next dead letters sent again, if it is time for that and none is on its way: so not much of
// them is in memory at once.
func (s *state) resend(now int64, q *Queue) {
	x := s.strays
	if x == nil || x.flying > 0 {
		return
	}
	if len(x.round) == 0 {
		if len(x.failed) == 0 {
			s.strays = nil
			return
		}
		if x.at == 0 {
			x.at = now + x.pause
			x.pause = min(2*x.pause, strayLast)
		}
		if now < x.at {
			return
		}
		x.round, x.failed, x.at = x.failed, nil, 0
	}
	x.flying = min(len(x.round), fetchMax)
	seqs := make([]uint64, x.flying)
	for i := range seqs {
		seqs[i] = x.round[i].seq
	}
	s.readBack(seqs, q, func(_ int64, list []store.Message) bool {
		if s.strays != x || s.halted {
			return false
		}
		s.resendRead(list, q)
		return true
	})
}

// readBack has messages read that are in the log and not ready, and sorts their numbers. use takes them over
// from the runner, or returns false if nobody wants them any more.
func (s *state) readBack(seqs []uint64, q *Queue, use func(now int64, list []store.Message) bool) {
	slices.Sort(seqs)
	s.shelf.flushSettled() // or settled messages would be read
	s.shelf.log.ReadEach(seqs, loadBytes, func(list []store.Message, err error) {
		if err != nil {
			return // the node stops
		}
		q.post(inTurn, func(now int64) {
			if !use(now, list) {
				release(list)
			}
			store.Recycle(list)
		}, func() { release(list) })
	})
}

// resendRead sends the dead letters of the messages that were read. Numbers that are not in list, but before
// its end, are of messages that the disk did not take.
func (s *state) resendRead(list []store.Message, q *Queue) {
	x, out, lost := s.strays, &q.work.out, 0
	asked := x.round[:x.flying]
	x.flying = 0
	var later []stray // there was more than is read at once
	for _, one := range asked {
		i, ok := find(list, one.seq)
		if !ok {
			if i == len(list) && i > 0 {
				later = append(later, one)
			}
			continue
		}
		var it item
		if !s.itemOf(&list[i], &it) {
			lost++
			continue
		}
		if !s.set.DeadLetter { // any more
			it.msg.Release(1)
			s.done(&it)
			continue
		}
		x.flying++
		out.dead = append(out.dead, deadLetter{
			msg: it.msg, reason: ByIndex[one.why], settings: *s.set, owned: true,
			seq: one.seq, logged: true, again: true,
		})
	}
	x.round = x.round[len(asked)-len(later):]
	copy(x.round, later)
	q.lost(lost)
}
