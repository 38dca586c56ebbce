package queue

// Readers returns the number of a stream's consumers on this node and, if it serves the stream, on each other node that
// has any, by its name. q must be a stream. Readers waits for the current batch.
func (q *Queue) Readers() (here int, others map[string]int) {
	q.do(atOnce, func(int64) {
		here, others = q.stream().readers.n, map[string]int{}
		for _, g := range q.state.peers {
			if g.readers > 0 {
				others[g.remote.Node()] += g.readers
			}
		}
	})
	return here, others
}

// OffsetAfter returns the offset of the first message that a copy of a stream lacks if it has the chunks up to last.
// The result is within e, a recent extent of the stream. It may wait for the disk; the error is for the client.
func (q *Queue) OffsetAfter(last uint64, e *Extent) (uint64, error) {
	switch {
	case last >= e.LastChunk:
		return e.Next, nil
	case last < e.FirstChunk:
		return e.First, nil
	}
	var f finder
	if !q.do(inTurn, func(int64) { f.source = q.stream().source() }) {
		return 0, q.errGone()
	}
	c, err := f.first(last+1, e.LastChunk)
	if c.seq == 0 {
		return e.Next, q.errUnreadable(err)
	}
	return c.Offset, nil
}
