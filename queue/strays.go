package queue

import (
	"slices"

	"github.com/warrenmq/warren/internal/store"
)

// strays are dead messages whose letters a destination could not store, usually because no node served that queue for a
// while. The letters are sent again in rounds, in the order in which they failed: a round sends all of them, and after
// a pause the next round sends those that failed again. The messages are in the log; only their numbers are here.
//
// After a restart of the node, or a change of the serving node, they are ready messages again. If they die again,
// their letters go only to the queues that lack them: see state.owe.
type strays struct {
	failed []stray // to be sent in the next round
	round  []stray // to be sent in this one
	flying int     // entries at the head of round that are being read; after the read, letters in flight
	at     int64   // start of the next round, Unix milliseconds; 0: not scheduled until this one is over
	pause  int64   // milliseconds before the next round
}

type stray struct {
	seq uint64
	why uint8 // reason, as Reason.Index
}

const (
	strayFirst = 1_000 // milliseconds before the first round; each later pause doubles, up to strayLast
	strayLast  = 32_000
)

// landed handles the outcome of a dead letter whose message is in the log.
func (s *state) landed(now int64, ev *Event) {
	if ev.again {
		s.strays.flying--
	}
	if ev.kind == kindArrived {
		s.doneWith(ev.seq)
		return
	}
	if ev.call.f(now); s.strays == nil {
		s.strays = &strays{pause: strayFirst}
	}
	s.strays.failed = append(s.strays.failed, stray{ev.seq, ev.why})
	s.shelf.leaves(ev.seq) // the archive may have begun while the letter was in flight
}

// resend starts sending the next strays again, if they are due and none is in flight. The second condition limits how
// many are in memory at once.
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

// readBack starts reading messages that are in the log but not ready. It sorts seqs. use is called on the runner; it
// takes over the messages' references, or returns false if they are no longer needed.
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

// resendRead sends the dead letters of the messages that were read. A requested number that is missing before the end
// of list belongs to a message that could not be written.
func (s *state) resendRead(list []store.Message, q *Queue) {
	x, out, lost := s.strays, &q.work.out, 0
	asked := x.round[:x.flying]
	x.flying = 0
	var later []stray // those that did not fit in this read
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
			s.doneWith(one.seq)
			lost++
			continue
		}
		if !s.set.DeadLetter { // the dead-letter exchange was removed meanwhile
			it.msg.Release(1)
			s.doneWith(it.seq)
			continue
		}
		x.flying++
		out.dead = append(out.dead, deadLetter{
			msg: it.msg, reason: reasons[one.why], settings: *s.set, seq: one.seq, logged: true, again: true,
		})
	}
	x.round = x.round[len(asked)-len(later):]
	copy(x.round, later)
	q.lost(lost)
}
