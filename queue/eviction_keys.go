package queue

import "slices"

// keepName notes the name of the key of a delivery whose message is about to be evicted. o may be nil.
func (o *order) keepName(d *delivery) {
	if o == nil || d.key == 0 {
		return
	}
	if k := o.keys[d.key]; k.name == "" {
		k.name = o.nameOf(d.msg)
	}
}

// suspended reports whether no message may be delivered, because clients may hold keys that the queue does not know.
func (o *order) suspended() bool { return o.until != 0 || len(o.unkeyed) > 0 }

// readKeys starts reading the first messages of unkeyed, so that their deliveries hold their keys. It is called after
// each batch.
func (o *order) readKeys(q *Queue) {
	s := o.s
	if len(o.unkeyed) == 0 || o.readingKeys {
		return
	}
	batch := o.unkeyed[:min(len(o.unkeyed), fetchMax/4)]
	var seqs []uint64
	for _, h := range batch {
		if d := s.unacked.find(h); d != nil {
			seqs = append(seqs, d.seq)
		}
	}
	o.readingKeys = true
	s.readEvicted(seqs, loadBytes, q, func(read ReadResult) {
		if s.order != o {
			return
		}
		rest := slices.DeleteFunc(batch, func(h Handle) bool { return o.learnKey(s.unacked.find(h), read) })
		o.unkeyed, o.readingKeys = o.unkeyed[len(batch)-len(rest):], false
		copy(o.unkeyed, rest)
		if len(o.unkeyed) == 0 {
			o.unkeyed = nil
			s.wake()
		}
	})
}

// cancelKeyReads is for a queue whose deliveries have become void, and whose term has changed. o may be nil.
func (o *order) cancelKeyReads() {
	if o != nil {
		o.unkeyed, o.readingKeys = nil, false
	}
}

// learnKey makes an evicted delivery hold its key, and reports whether the delivery needs no further read. d is nil if
// the delivery is settled. An unreadable message holds no key.
func (o *order) learnKey(d *delivery, read ReadResult) bool {
	if d == nil {
		return true
	}
	if !read.covers(d.seq) {
		return false
	}
	if known := *d; o.s.load(&known.item, read) {
		known.key = o.idOf(known.msg)
		o.s.holdKey(d, known.key, nil)
		o.keepName(&known)
		known.release()
	}
	return true
}
