package stream

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/queue/stream/chunk"
)

// producers keeps a message from being stored twice when a node repeats it to a new leader. It lists the numbers that
// the stream has, not just the highest: a repeat of a message that was refused must not be confirmed.
type producers struct {
	list   []chunk.Producer // as in the next chunk
	states []producerState  // by the same index
}

type producerState struct {
	highest uint64 // number that was admitted, whatever became of its message
	seen    int64  // time of its last publish
}

// Every chunk carries the list, so it has to stay short. A producer leaves it as soon as it has all its answers; these
// limits are for processes that have ended before. The repeats of a producer that they have removed are stored twice.
const (
	producersMax = 16
	producerLife = 3_600_000 // milliseconds
	rangesMax    = 16
)

// index returns the position of a producer, -1 if it is unknown.
func (p *producers) index(id uint64) int {
	for i := range p.list {
		if p.list[i].ID == id {
			return i
		}
	}
	return -1
}

// open is like index, but adds an unknown producer.
func (p *producers) open(now int64, id uint64) int {
	i := p.index(id)
	if i < 0 {
		i = len(p.list)
		p.list, p.states = append(p.list, chunk.Producer{ID: id}), append(p.states, producerState{})
	}
	p.states[i].seen = now
	return i
}

func (p *producers) remove(i int) {
	p.list, p.states = slices.Delete(p.list, i, i+1), slices.Delete(p.states, i, i+1)
}

// load starts from the list of the last chunk.
func (p *producers) load(now int64, list []chunk.Producer) {
	p.list, p.states = list, nil
	for _, one := range list {
		p.states = append(p.states, producerState{one.Stored[len(one.Stored)-1].To, now})
	}
}

// admit reports whether a number is new.
func (p *producers) admit(now int64, id, number uint64) bool {
	st := &p.states[p.open(now, id)]
	if number <= st.highest {
		return false
	}
	st.highest = number
	return true
}

// store records that the messages of r are appended to the log.
func (p *producers) store(now int64, r *publishRun) {
	if r.producer == 0 || r.repeat {
		return
	}
	i, to := p.open(now, r.producer), r.number+uint64(r.n)-1
	p.states[i].highest = max(p.states[i].highest, to) // prune may have removed the producer since admit
	one := &p.list[i]
	one.Stored = one.Stored.With(r.number, to)
	if len(one.Stored) > rangesMax {
		one.Stored = one.Stored[1:]
	}
}

// unstore undoes store, because the log has refused the messages.
func (p *producers) unstore(r *publishRun) {
	if i := p.index(r.producer); i >= 0 {
		p.list[i].Stored = p.list[i].Stored.Without(r.number, r.number+uint64(r.n)-1)
	}
}

// has reports whether the message with a number is in the log.
func (p *producers) has(id, number uint64) bool {
	i := p.index(id)
	return i >= 0 && p.list[i].Stored.Has(number)
}

// forget drops the numbers up to upTo: the producer has their answers, and will not repeat them.
func (p *producers) forget(id, upTo uint64) {
	switch i := p.index(id); {
	case i < 0:
	case p.states[i].highest <= upTo:
		p.remove(i)
	default:
		p.list[i].Stored = p.list[i].Stored.Without(0, upTo)
	}
}

// prune applies the limits on producers.
func (p *producers) prune(now int64) {
	for len(p.states) > 0 {
		oldest := slices.MinFunc(p.states, func(a, b producerState) int { return cmp.Compare(a.seen, b.seen) })
		if len(p.states) <= producersMax && now-oldest.seen < producerLife {
			return
		}
		p.remove(slices.Index(p.states, oldest))
	}
}
