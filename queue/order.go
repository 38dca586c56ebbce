package queue

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store"
)

// order is the state of a queue that keeps order by key. A cursor runs over the ready messages, but only as far as
// consumers have room. The cursor puts each message into the backlog of its key. A key's first message is delivered
// when the key is free, or when the key's owner may have more. So messages beyond the cursor cost nothing, whatever
// their keys. Nothing of this is stored: after a restart the order follows from the messages that are left.
type order struct {
	Grouping
	s *state

	keys    map[keyID]*key
	keyless key      // the messages without a key, which never occupy it
	cursors []uint64 // by level: lowest number that is not in a backlog yet
	waiting int      // numbers in all backlogs
	parked  int      // keys, see selection_order.go
	passed  bool     // some message was passed over since the cursors began

	free     keyHeap         // keys whose next message may go to any consumer
	owners   []*Consumer     // consumers that may have both room and keys with a next message for them
	retrying map[uint64]*key // by the numbers of the messages that hold their keys until a retry

	wanted  Place // of a message that has to be read; Seq is 0 if there is none
	lacking bool  // a client has found no message since the last retry was due

	until    int64 // end of the grace after a change of the leader, Unix milliseconds; 0: there is none
	absences []absence

	unkeyed     []Handle // evicted deliveries whose keys are unknown; some may be settled. See readKeys
	readingKeys bool

	unused  *key
	nUnused int
}

const (
	unusedKeysMax = 4096 // that are kept for reuse
	keyReadAhead  = 16   // messages of one key that are read from the cold part before their turn
)

// newOrder returns an empty order; nil if the queue has no order by key.
func (s *state) newOrder() *order {
	if s.set.Group.InFlight == 0 {
		return nil
	}
	return &order{Grouping: s.set.Group, s: s, cursors: make([]uint64, len(s.ready.levels))}
}

// regroup starts order by key anew, after a change of the settings or of the leader. All unsettled deliveries
// hold their keys until they are settled.
func (s *state) regroup() {
	old, o := s.order, s.newOrder()
	if old != nil {
		old.forgetBacklogs()
	}
	s.order = o
	s.selections.reset()
	s.wake()
	if o == nil {
		return
	}
	if old != nil {
		o.inherit(old)
	}
	known := old != nil && old.sameKeys(&o.Grouping) && len(old.unkeyed) == 0
	for h, d := range s.unacked.all() {
		if d.msg != nil {
			d.key = o.idOf(d.msg)
		} else if d.evicted() && !known {
			d.key, o.unkeyed = 0, append(o.unkeyed, h)
		}
		o.hold(d.key, nil)
		if d.evicted() && d.key != 0 {
			o.keys[d.key].name = old.keys[d.key].name
		}
	}
	for _, g := range s.peers {
		for id, n := range g.holds {
			for range n {
				o.hold(id, nil)
			}
		}
	}
}

// inherit takes over the grace, the absences, and the keys that wait for a retry if they still have their meaning. The
// messages that wait for a retry are on disk only, so their keys cannot be computed again.
func (o *order) inherit(old *order) {
	o.until, o.absences = old.until, old.absences
	for _, a := range o.absences {
		for _, id := range a.keys {
			o.hold(id, nil)
		}
	}
	if o.RetryPass || !o.sameKeys(&old.Grouping) {
		return
	}
	for seq, k := range old.retrying {
		o.delayKey(seq, k.id, k.name)
	}
}

// key returns the state of a key, and creates it if necessary. The caller must schedule it.
func (o *order) key(id keyID) *key {
	if id == 0 {
		return &o.keyless
	}
	k := o.keys[id]
	if k != nil {
		return k
	}
	k = o.unused
	if k != nil {
		o.unused, k.next = k.next, nil
		o.nUnused--
	} else {
		k = new(key)
	}
	if o.keys == nil {
		o.keys = make(map[keyID]*key)
	}
	k.id, o.keys[id] = id, k
	return k
}

// schedule puts a key that has changed into the heap where it belongs, or forgets it if it is no longer in use.
func (o *order) schedule(k *key) {
	if k.parked.Seq != 0 && (len(k.backlogs) == 0 || k.unsettled+k.delayed > 0 || k.head() != k.parked) {
		k.parked = Place{}
		o.parked--
	}
	switch c := k.owner; {
	case len(k.backlogs) == 0 || k.delayed > 0 || k.parked.Seq != 0:
		k.move(nil)
	case k.unsettled == 0:
		k.move(&o.free)
	case c != nil && k.unsettled < o.InFlight:
		had := len(c.keys)
		k.move(&c.keys)
		if had == 0 {
			o.offer(c)
		}
	default:
		k.move(nil)
	}
	if len(k.backlogs)+k.delayed+k.unsettled > 0 || k.id == 0 {
		return
	}
	delete(o.keys, k.id)
	if o.nUnused < unusedKeysMax {
		k.name, k.next, o.unused = "", o.unused, k
		o.nUnused++
	}
}

// offer records that c has got room, or a key with a message for c.
func (o *order) offer(c *Consumer) {
	if c.ready && len(c.keys) > 0 && !c.offered {
		c.offered = true
		o.owners = append(o.owners, c)
	}
}

// occupy counts an unsettled message of k. Further messages of k may go to owner, which may be nil.
func (o *order) occupy(k *key, owner *Consumer) {
	if k.id != 0 {
		k.unsettled++
		k.owner = owner
	}
	o.schedule(k)
}

// hold is occupy for the ID of a key. o may be nil.
func (o *order) hold(id keyID, owner *Consumer) {
	if o != nil && id != 0 {
		o.occupy(o.key(id), owner)
	}
}

// holdKey makes a new delivery hold its key. d is nil if it needs no acknowledgement.
func (s *state) holdKey(d *delivery, id keyID, owner *Consumer) {
	if d != nil && id != 0 {
		d.key = id
		s.order.hold(id, owner)
	}
}

// releaseKey undoes hold. back is true if the message is requeued. The key then waits until its other messages are
// settled too, and begins again with the oldest message. Otherwise later messages would overtake the requeued message.
// o may be nil.
func (o *order) releaseKey(id keyID, back bool) {
	if o == nil || id == 0 {
		return
	}
	k := o.keys[id]
	if k == nil {
		return // the node has stepped down
	}
	k.unsettled--
	if k.unsettled == 0 || back {
		k.owner = nil
	}
	o.schedule(k)
	o.s.dirty = true
}

// admits sets *id to the ID of a new message's key, and reports whether the message may go to any consumer if no other
// message is ready.
func (o *order) admits(m *amqp.Message, id *keyID) bool {
	*id = o.idOf(m)
	return !o.suspended() && o.keys[*id] == nil
}

// addToBacklog puts a ready message into the backlog of its key id, and returns the length of that backlog.
func (o *order) addToBacklog(it *item, id keyID) int {
	k := o.key(id)
	l := k.backlog(it.level)
	l.Add(it.seq)
	o.waiting++
	if l.Len()%1024 == 0 { // limits and expiry drop messages from the head of the queue while their key is held
		for head := min(o.s.ready.headOf(int(it.level)), it.seq); l.Peek() < head; o.waiting-- {
			l.Pop()
		}
	}
	n := l.Len()
	o.schedule(k)
	if k.id == 0 {
		return 1
	}
	return n
}

// delay makes a message that waits for a retry hold its key, unless later messages may overtake. held is as for
// idOfReturned.
func (o *order) delay(it *item, held keyID) {
	if o == nil || o.RetryPass {
		return
	}
	switch id := o.idOfReturned(it, held); {
	case id == 0:
	case it.evicted():
		o.delayKey(it.seq, id, o.keys[id].name)
	default:
		o.delayKey(it.seq, id, o.nameOf(it.msg))
	}
}

func (o *order) delayKey(seq uint64, id keyID, name string) {
	k := o.key(id)
	k.name = name
	k.delayed++
	container.Put(&o.retrying, seq, k)
	o.schedule(k)
}

// undelay undoes delay, once the message is ready again or lost. o may be nil.
func (o *order) undelay(seq uint64) {
	if o == nil {
		return
	}
	if k := o.retrying[seq]; k != nil {
		delete(o.retrying, seq)
		k.delayed--
		o.lacking = false
		o.schedule(k)
	}
}

// forgetBacklogs empties all backlogs, because the queue has no ready messages any more, or the cursors start over.
func (o *order) forgetBacklogs() {
	for _, k := range o.keys {
		k.backlogs, k.one[0] = nil, backlog{}
		o.schedule(k)
	}
	o.keyless.backlogs, o.keyless.one[0] = nil, backlog{}
	o.schedule(&o.keyless)
	for _, c := range o.owners {
		c.offered = false
	}
	o.owners, o.waiting = nil, 0
}

// pumpByKey is pump for a queue with order by key.
func (o *order) pumpByKey(now int64, out *Effects) {
	s := o.s
	var it item
	for s.consumers.open(false) {
		k, _ := o.choose(now, true, &it, out)
		if k == nil {
			return
		}
		c := k.owner
		switch {
		case c == nil:
			c = s.consumerFor(&it, out)
		case !s.selects(c.selection, &it): // another consumer may get it when the earlier ones are settled
			k.owner = nil
			o.schedule(k)
			continue
		default:
			s.consumers.leave(c)
			if !s.hasRoom(c, out) {
				continue
			}
		}
		if c == nil {
			if s.consumers.open(false) && o.passOver(k, &it) {
				continue
			}
			return
		}
		o.takeFirst(k, &it)
		if d := s.send(c, &it, true, out); d != nil {
			d.key = k.id
			o.occupy(k, c)
		} else {
			o.schedule(k)
		}
	}
}

// takeFirst removes the message that choose has found. The caller must schedule k.
func (o *order) takeFirst(k *key, it *item) {
	o.s.extract(it)
	k.pop()
	o.waiting--
}

// choose finds the message to deliver next, and returns its key. The key is free or, if owned is true, may have an
// owner with room. k is nil if there is no such message. waits then reports whether a message may become available
// without a client's action: after a read, a higher watermark or the grace.
func (o *order) choose(now int64, owned bool, it *item, out *Effects) (k *key, waits bool) {
	s := o.s
	for !o.suspended() && !s.pausesSubscription() {
		k = o.best(owned)
		above := -1
		if k != nil {
			above = int(k.first.Level)
		}
		if k == nil && !o.mayLookFurther() {
			return nil, false
		}
		switch o.advance(above) {
		case present:
			continue
		case unread:
			return nil, true
		}
		if k == nil {
			o.lacking = true
			return nil, false
		}
		switch found := s.ready.locate(k.first, it); {
		case found == unread:
			o.wanted = k.first
			return nil, true
		case found == absent:
			k.pop()
			o.waiting--
		case s.dropReason(now, it) != "":
			o.takeFirst(k, it)
			s.drop(*it, s.dropReason(now, it), out)
		case s.mayDeliver(it):
			return k, false
		default:
			return nil, true
		}
		o.schedule(k)
	}
	return nil, s.total() > 0
}

// best returns the key to deliver from next, among those with a backlog; nil if there is none.
func (o *order) best(owned bool) (k *key) {
	if len(o.free) > 0 {
		k = o.free[0]
	}
	for n := len(o.owners); owned && n > 0; n-- {
		c := o.owners[n-1]
		if c.ready && len(c.keys) > 0 {
			if k == nil || c.keys[0].first.Compare(k.first) < 0 {
				k = c.keys[0]
			}
			break
		}
		c.offered, o.owners[n-1] = false, nil
		o.owners = o.owners[:n-1]
	}
	return k
}

// advance moves a cursor past one message. The level is the highest that has such a message, and must be higher than
// above.
func (o *order) advance(above int) presence {
	s := o.s
	for l := s.ready.top(); l > above; l = s.ready.below(l) {
		level := &s.ready.levels[l]
		if it := level.next(o.cursors[l]); it != nil && it.evicted() {
			o.wanted = Place{uint8(l), it.seq}
			return unread
		} else if it != nil {
			o.cursors[l] = it.seq + 1
			o.addToBacklog(it, o.idOf(it.msg))
			return present
		}
		if c := level.cold; c != nil && c.last >= o.cursors[l] {
			o.wanted = Place{uint8(l), max(c.first, o.cursors[l])}
			return unread
		}
	}
	return absent
}

// readWanted starts reading the message that choose has missed, together with others that will be needed soon.
func (o *order) readWanted(q *Queue) {
	s := o.s
	p := o.wanted
	if p.Seq == 0 {
		return
	}
	o.wanted.Seq = 0
	switch c, r := s.ready.levels[p.Level].cold, s.ready.levels[p.Level].returned; {
	case r.unread(p.Seq) && p.Seq >= o.cursors[p.Level]:
		r.wantFrom(p.Seq)
	case r.unread(p.Seq):
		r.want(p.Seq, func() []uint64 { return o.nextOf(p, r.unread) })
	case !c.holds(p.Seq):
		s.wake()
	case c.reading != nil: // its result makes the queue try again
	case p.Seq == c.first && !s.memoryFull():
		s.read(p.Level, &read{}, loadBytes, q)
	case p.Seq >= o.cursors[p.Level]:
		s.startReadAhead(p.Level, &read{purpose: toScan, from: p.Seq}, q)
	default:
		s.startReadAhead(p.Level, &read{purpose: toReadAhead, seqs: o.nextOf(p, c.readAhead.lacks)}, q)
	}
}

// nextOf returns the number of the message at p, and the numbers of later unread messages that will be needed soon.
// These are near the heads of the backlogs that may move now.
func (o *order) nextOf(p Place, unread func(seq uint64) bool) []uint64 {
	seqs := []uint64{p.Seq}
	add := func(keys keyHeap) {
		for _, k := range keys[:min(len(keys), fetchMax/keyReadAhead)] {
			if k.backlogs[0].level != p.Level || len(seqs) >= fetchMax {
				continue
			}
			k.backlogs[0].Upcoming(keyReadAhead, func(seq uint64) {
				if seq > p.Seq && unread(seq) {
					seqs = append(seqs, seq)
				}
			})
		}
	}
	add(o.free)
	for _, owner := range o.owners {
		add(owner.keys)
	}
	return seqs
}

// scanned moves a level's cursor past the messages that were read from its cold part, up to next. o may be nil.
func (o *order) scanned(level uint8, c *cold, r *read, list []store.Message, next uint64, q *Queue) {
	if o == nil || r.from != max(c.first, o.cursors[level]) || o.s.ready.levels[level].next(o.cursors[level]) != nil {
		store.ReleaseAll(list) // the cursor has been reset
		return
	}
	o.s.applyReadAhead(c, r, list, q, func(it *item) bool { return o.addToBacklog(it, o.idOf(it.msg)) <= keyReadAhead })
	o.cursors[level] = next
}

// compact forgets the backlogs of a queue without ready messages, and frees the memory of a past burst.
func (o *order) compact() {
	if o.waiting > 0 {
		o.forgetBacklogs()
	}
	if len(o.keys) == 0 && o.nUnused == unusedKeysMax {
		o.keys, o.free, o.retrying, o.unused, o.nUnused = nil, nil, nil, nil, 0
	}
}

// A HeldKey is a key whose messages wait, because an earlier message is unsettled or waits for a retry.
type HeldKey struct {
	Key       string // its first keyNameMax bytes
	Unsettled int    // messages that are delivered or being moved
	Retrying  int    // messages that wait for a retry
	Waiting   int    // ready messages that others have overtaken; there may be more further back
	Consumer  string // tag of a consumer that has the unsettled ones; "" after basic.get, or if there are none
	First     uint64 // number of the first waiting message, which changes when the key makes progress; 0: none waits
}

// HeldKeys returns the n held keys with the most waiting messages. The result leaves out keys that are held only for
// deliveries from before a change of the leader or a broken link. This node must lead the queue.
func (q *Queue) HeldKeys(n int) (list []HeldKey, err error) {
	err = q.doAsLeader(func(int64) {
		o := q.state.order
		if o == nil {
			return
		}
		holders := map[keyID]*delivery{}
		for _, d := range q.state.unacked.all() {
			if !d.bare() {
				holders[d.key] = d
			}
		}
		for id, k := range o.keys {
			h := HeldKey{Key: k.name, Unsettled: k.unsettled, Retrying: k.delayed, Waiting: k.waiting()}
			if h.Waiting > 0 {
				h.First = k.head().Seq
			}
			if d := holders[id]; d != nil {
				if d.msg != nil {
					h.Key = o.nameOf(d.msg)
				}
				if d.consumer != nil {
					h.Consumer = d.consumer.Tag
				}
			}
			if h.Key != "" && h.Unsettled+h.Retrying > 0 {
				list = append(list, h)
			}
		}
	})
	slices.SortFunc(list, func(a, b HeldKey) int { return cmp.Or(b.Waiting-a.Waiting, cmp.Compare(a.Key, b.Key)) })
	return list[:min(n, len(list))], err
}
