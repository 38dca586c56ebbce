package perf

import "math/bits"

// pageBits is the binary logarithm of the number of messages per page of a bitmap.
const pageBits = 16

// A bitmap is the set of messages of one producer that arrived in one queue, by number. The bitmap grows by pages.
type bitmap struct {
	pages []*[1 << (pageBits - 6)]uint64
	count int64
}

// add adds seq, which is below maxSeq, and reports whether it was new.
func (m *bitmap) add(seq uint64) bool {
	p := int(seq >> pageBits)
	if p >= len(m.pages) || m.pages[p] == nil {
		m.grow(p)
	}
	word := &m.pages[p][seq>>6&(1<<(pageBits-6)-1)]
	bit := uint64(1) << (seq & 63)
	if *word&bit != 0 {
		return false
	}
	*word |= bit
	m.count++
	return true
}

func (m *bitmap) grow(p int) {
	for len(m.pages) <= p {
		m.pages = append(m.pages, nil)
	}
	m.pages[p] = new([1 << (pageBits - 6)]uint64)
}

// has reports whether seq is in the set.
func (m *bitmap) has(seq uint64) bool {
	p := int(seq >> pageBits)
	return p < len(m.pages) && m.pages[p] != nil && m.pages[p][seq>>6&(1<<(pageBits-6)-1)]&(1<<(seq&63)) != 0
}

// merge adds all numbers in o, and returns how many were in both.
func (m *bitmap) merge(o *bitmap) (both int64) {
	for p, from := range o.pages {
		if from == nil {
			continue
		}
		if p >= len(m.pages) || m.pages[p] == nil {
			m.grow(p)
		}
		to := m.pages[p]
		for i, w := range from {
			both += int64(bits.OnesCount64(to[i] & w))
			m.count += int64(bits.OnesCount64(w &^ to[i]))
			to[i] |= w
		}
	}
	return both
}

// seen records the messages that one consumer received from one queue.
type seen struct {
	from       []bitmap // by producer
	duplicates int64
	unexpected int64 // numbers that no producer has written
}

// add records the message whose body begins with id.
func (s *seen) add(id uint64) {
	producer, seq := int(id>>48), id&(1<<48-1)
	if producer >= len(s.from) {
		if producer >= maxProducers {
			s.unexpected++
			return
		}
		s.from = append(s.from, make([]bitmap, producer+1-len(s.from))...)
	}
	if seq >= maxSeq {
		s.unexpected++
	} else if !s.from[producer].add(seq) {
		s.duplicates++
	}
}

// merge adds the record of another consumer of the same queue.
func (s *seen) merge(o *seen) {
	if len(o.from) > len(s.from) {
		s.from = append(s.from, make([]bitmap, len(o.from)-len(s.from))...)
	}
	for i := range o.from {
		s.duplicates += s.from[i].merge(&o.from[i])
	}
	s.duplicates += o.duplicates
	s.unexpected += o.unexpected
}
