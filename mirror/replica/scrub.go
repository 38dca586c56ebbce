package replica

import (
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// This file has what the scrubber needs of a replicated log. Its methods wait for a replica's runner and for the disk.

// Groups returns the queues of which this node has a replica, in any order.
func (r *Replicas) Groups() []mirror.GroupID {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Collect(maps.Keys(r.replicas))
}

// withReplicated calls f on the runner of a queue's replica, and reports whether it did. f is not called if the queue
// is not replicated, or still uses its directLog: then the numbers in the store are the indexes.
func (r *Replicas) withReplicated(id mirror.GroupID, f func(*replica)) (replicated bool) {
	p := r.find(id)
	if p == nil {
		return false
	}
	p.call(func() {
		direct := p.deferring || p.log != nil && p.log.direct != nil
		replicated = p.decision != nil && p.decision.Replicated && !direct
		if replicated {
			f(p)
		}
	})
	return replicated
}

// Last returns the last entry of this node's copy of a queue. replicated is false if the copy has no entries of other
// nodes, so that its store.Queue can be read as it is.
func (r *Replicas) Last(id mirror.GroupID) (last mirror.Index, replicated bool) {
	replicated = r.withReplicated(id, func(p *replica) { last = p.local.indexMap.Last() })
	return last, replicated
}

// Comparable returns the in-sync mirrors of a queue that this node leads. Each mirror has the last committed entry that
// it has acknowledged. Up to that entry the mirror's log must equal this node's.
func (r *Replicas) Comparable(id mirror.GroupID) (mirrors map[mirror.NodeID]mirror.Index) {
	r.withReplicated(id, func(p *replica) {
		if p.log == nil {
			return
		}
		mirrors = map[mirror.NodeID]mirror.Index{}
		has := maps.Collect(p.group.MirrorProgress)
		for _, m := range p.decision.InSync {
			if m.Node != r.self.Node {
				mirrors[m.Node] = min(has[m.Node], p.group.Committed())
			}
		}
	})
	return mirrors
}

// Restore takes over records from store.Store.RecoverHidden. It puts those back whose entries are gone from this node's
// copy of a queue, and returns the others.
func (r *Replicas) Restore(id mirror.GroupID, list []store.Message) (rest []store.Message) {
	var disk *store.Queue
	var gone []store.Message
	r.withReplicated(id, func(p *replica) {
		for _, m := range list {
			i, ok := p.local.indexMap.Entry(m.Seq)
			e := p.group.EpochOf(i)
			h, _ := p.holding(i, e, p.local.missing())
			if ok && h == mirror.Gone && p.group.Damage() == mirror.Missing && m.ID == entryID(e, i) {
				p.local.notice(&m)
				disk, gone = p.local.disk, append(gone, m)
			} else {
				rest = append(rest, m)
			}
		}
	})
	if disk == nil {
		return list
	}
	if _, err := disk.Rewrite(gone); err != nil {
		return list
	}
	store.ReleaseAll(gone)
	return rest
}

// repairMarks rewrites the unreadable epoch marks of a log. No other node has the marks, but the index map does.
func (r *Replicas) repairMarks(id mirror.GroupID) {
	var disk *store.Queue
	var marks []mirror.Mark
	r.withReplicated(id, func(p *replica) { disk, marks = p.local.disk, p.local.indexMap.Marks() })
	if disk == nil {
		return
	}
	for _, m := range marks {
		damaged := false
		disk.Verify(m.Number, m.Number, 1, func(rec *store.Message) { damaged = rec.Err != nil })
		if !damaged {
			continue
		}
		if _, err := disk.Rewrite([]store.Message{markRecord(m)}); err != nil {
			r.opt.Log.Error("damaged mark of a queue not repaired", append(r.opt.Describe(id), "error", err)...)
		}
	}
}

// Verify is store.Queue.Verify for the entries of a replicated log: all numbers are indexes. A range that begins with
// the first entry includes the marks, which are repaired at once. Verify must not be called during or after the store's
// Close.
func (r *Replicas) Verify(id mirror.GroupID, in mirror.Range, maxBytes int, yield func(*store.Message)) store.Verified {
	if in.From <= 1 {
		r.repairMarks(id)
	}
	var disk *store.Queue
	var numbers store.Range // of the first run with entries in the range
	var first mirror.Index
	read := make(chan []store.Message, 1)
	replicated := r.withReplicated(id, func(p *replica) {
		lo := &p.local
		disk = lo.disk
		if disk == nil {
			lo.read(in, maxBytes, func(list []store.Message, _ error) { read <- list })
			return
		}
		lo.indexMap.Numbers(in, func(from, to uint64) {
			if i, ok := lo.indexMap.Entry(from); ok && first == 0 {
				numbers, first = store.Range{From: from, To: to}, i
			}
		})
	})
	var v store.Verified
	switch {
	case replicated && disk == nil:
		list := <-read
		for i := range list {
			yield(&list[i])
			v.Next = list[i].Seq + 1
		}
		store.ReleaseAll(list)
	case first != 0:
		index := func(number uint64) uint64 { return uint64(first) + number - numbers.From }
		v = disk.Verify(numbers.From, numbers.To, maxBytes, func(m *store.Message) {
			m.Seq = index(m.Seq)
			yield(m)
		})
		if v.Next == 0 {
			v.Next = numbers.To + 1
		}
		v.Next = index(v.Next)
	}
	if v.Next > uint64(in.To) {
		v.Next = 0
	}
	return v
}
