package queue

// This file combines selectors with order by key. Only the first message of a free key may be delivered, so the order's
// cursor proposes the messages, and the selections have none. If no consumer with room selects a proposed message, its
// key is parked and the message becomes a match of all selections that select it. Later messages of the key wait.

// parkedMax is the number of parked keys at which the order's cursor stops. Each takes about 200 bytes.
const parkedMax = 1 << 20

// passOver leaves the first message of a free key to the consumers that select it, and reports whether it did.
func (o *order) passOver(k *key, it *item) bool {
	s := o.s
	all := &s.selections
	if o.parked >= parkedMax || all.spent >= examineMax || s.steps.exhausted() {
		return false
	}
	all.spent++
	o.passed = true
	if all.plain == nil {
		all.plain = s.newSelection(nil)
	}
	all.plain.cursors[it.level].matches.Add(it.seq)
	for _, sel := range all.used {
		if s.selects(sel, it) {
			sel.cursors[it.level].matches.Add(it.seq)
		}
	}
	if k.id == 0 { // nothing has to wait for a message without a key
		k.pop()
		o.waiting--
	} else {
		k.parked = k.first
		o.parked++
	}
	o.schedule(k)
	return true
}

// offers reports whether a message that was passed over may still be delivered. o may be nil.
func (o *order) offers(it *item) bool {
	if o == nil {
		return true
	}
	id := o.idOf(it.msg)
	return id == 0 || o.keys[id] != nil && o.keys[id].parked.Seq == it.seq
}

// unpark frees the key of a message that has left the ready messages, if the key was parked for that message. The
// result is the key's ID. o may be nil.
func (o *order) unpark(it *item) keyID {
	if o == nil || o.parked == 0 {
		return 0
	}
	k := o.keys[o.idOf(it.msg)]
	if k == nil || k.parked.Seq != it.seq {
		return 0
	}
	id := k.id
	k.pop()
	o.waiting--
	o.schedule(k)
	return id
}

// reconsider starts order by key from the head of the queue again, if any message was passed over. That is needed for
// a new selector, and when messages are gone whose keys are unknown. o may be nil.
func (o *order) reconsider() {
	if o != nil && o.passed {
		o.s.startOver()
	}
}

// startOver resets all cursors that run over the ready messages.
func (s *state) startOver() {
	if o := s.order; o != nil {
		o.forgetBacklogs()
		clear(o.cursors)
		o.passed = false
	}
	s.selections.reset()
	s.wake()
}
