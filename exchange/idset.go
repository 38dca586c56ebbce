package exchange

import "sync"

// An idSet is a set of small numbers: values of Queue.ID or of Exchange.id. Its memory is proportional to the highest
// number, so a Router holds an idSet only during a Route. Otherwise each publisher would have memory for all queues.
type idSet struct {
	mark  uint32
	marks []uint32 // a number is in the set if its element equals mark
}

var idSets = sync.Pool{New: func() any { return new(idSet) }}

// takeIDSet returns an empty set. The caller releases the set.
func takeIDSet() *idSet {
	s := idSets.Get().(*idSet)
	s.empty()
	return s
}

// release returns s to the pool. s may be nil.
func (s *idSet) release() {
	if s != nil {
		idSets.Put(s)
	}
}

func (s *idSet) empty() {
	s.mark++
	if s.mark == 0 { // wrapped: old elements could equal new marks
		clear(s.marks)
		s.mark = 1
	}
}

// add adds id, and reports whether id is new.
func (s *idSet) add(id uint32) bool {
	if int(id) >= len(s.marks) {
		s.marks = append(s.marks, make([]uint32, int(id)+1-len(s.marks))...)
	}
	old := s.marks[id]
	s.marks[id] = s.mark
	return old != s.mark
}
