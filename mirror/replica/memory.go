package replica

import (
	"slices"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/ram"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A MemoryCopy is a RAM node's copy of a queue, for writing it to disk. A MemoryCopy is valid while no entries are
// appended, which is while the cluster has no majority. Its methods wait for the overflow files.
type MemoryCopy struct {
	// Replicated is false if the queue's own runner has the log. Then the copy has no epochs.
	Replicated bool

	log  *ram.Log
	runs []memoryRun
	end  mirror.Run // an empty run after the last entry
	live int        // number of records
}

// A memoryRun is a run of entries, with their numbers in the log.
type memoryRun struct {
	mirror.Run
	store.Range
}

// MemoryCopy returns this RAM node's copy of a queue; nil if it has none, or one that has never had an entry.
func (r *Replicas) MemoryCopy(id mirror.GroupID) *MemoryCopy {
	p := r.find(id)
	m := new(MemoryCopy)
	if p == nil || !p.call(func() { m.log, _ = p.local.storage.(*ram.Log) }) || m.log == nil {
		return nil
	}
	m.Replicated = r.withReplicated(id, func(p *replica) {
		j := &p.local.indexMap
		runs := j.Runs()
		m.end = mirror.Run{Epoch: j.Epoch(), First: j.Last() + 1}
		for i, run := range runs {
			entries := mirror.Range{From: run.First, To: j.Last()}
			if i+1 < len(runs) {
				entries.To = runs[i+1].First - 1
			}
			j.Numbers(entries, func(from, to uint64) {
				m.runs = append(m.runs, memoryRun{run, store.Range{From: from, To: to}})
			})
		}
	})
	if last := m.log.Last(); !m.Replicated && last > 0 {
		m.runs = []memoryRun{{mirror.Run{First: 1}, store.Range{From: 1, To: last}}}
	}
	if m.runs == nil && m.end.First <= 1 {
		return nil
	}
	m.live, _ = m.log.Count(1, m.log.Last())
	return m
}

// Same reports whether the copy has the same records as at an earlier time. earlier may be nil.
func (m *MemoryCopy) Same(earlier *MemoryCopy) bool {
	return earlier != nil && m.log == earlier.log && m.end == earlier.end && m.live == earlier.live &&
		slices.Equal(m.runs, earlier.runs)
}

// Messages returns the number of messages in the copy.
func (m *MemoryCopy) Messages() int {
	numbers := func(from, to uint64, yield func(from, to uint64)) {
		for _, r := range m.runs {
			first := uint64(r.First)
			if a, b := max(from, first), min(to, first+r.To-r.From); a <= b {
				yield(r.From+a-first, r.From+b-first)
			}
		}
	}
	return queue.Inspect(m.log, queue.Layout{Timed: m.log.Timed(), Numbers: numbers}).Len()
}

// Records returns a function like the argument of Options.Quarantine. The function returns the records that a disk
// node's log would have for this copy, numbered from after+1. A replicated copy has a mark for each run, and a last
// mark that records its end.
func (m *MemoryCopy) Records(after uint64) (next func() ([]store.Message, error)) {
	runs, ended := m.runs, !m.Replicated
	var from uint64 // the next number to read in runs[0]; 0: the run has not begun
	mark := func(r mirror.Run) []store.Message {
		after++
		return []store.Message{markRecord(mirror.Mark{Number: after, Run: r})}
	}
	return func() ([]store.Message, error) {
		for len(runs) > 0 {
			r := runs[0]
			if from == 0 {
				from = r.From
				if m.Replicated {
					return mark(r.Run), nil
				}
			}
			list, err := m.read(from, r.To)
			if len(list) == 0 && err == nil {
				runs, from, after = runs[1:], 0, after+r.To-r.From+1
				continue
			}
			for i := range list {
				from = list[i].Seq + 1
				if m.Replicated {
					list[i].ID = entryID(r.Epoch, r.First+mirror.Index(list[i].Seq-r.From))
				}
				list[i].Seq = after + 1 + list[i].Seq - r.From
			}
			return list, err
		}
		if ended {
			return nil, nil
		}
		ended = true
		return mark(m.end), nil
	}
}

func (m *MemoryCopy) read(from, to uint64) ([]store.Message, error) {
	if from > to {
		return nil, nil
	}
	return store.AwaitRead(func(done store.ReadDone) { m.log.Read(from, to, frameMax, done) })
}
