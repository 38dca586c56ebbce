package dedup

// At a limit an Index keeps the ids that it has, and does not record new ids. Otherwise one publisher's flood would
// make the Index forget the ids of the other publishers. The messages are delivered all the same. A refusal would lose
// the message of a publisher without confirms. And producers never expire, so refusals would last until an operator
// acts.

// A Budget is the memory that the ids of a node's queues share.
type Budget interface {
	// Track charges n more bytes; n is negative when memory is released.
	Track(n int64)
	// MayTrack reports whether an Index that is charged held bytes may grow by more bytes.
	MayTrack(held, more int64) bool
	// Report reports that a limit is reached. effect is a text for the log.
	Report(effect string, reached Limit)
}

// A Limit is the reason why there is no room for an id.
type Limit uint8

// The limits.
const (
	noLimit    Limit = iota
	QueueLimit       // of one Index
	NodeLimit        // of the Budget
)

// producerBytesMax is the size in bytes of a queue's producers at which the queue takes no new producers. The existing
// producers may grow to twice as much.
const producerBytesMax = 16 << 20

// Limited reports whether Admit may remove any id. The ids of the broker's own messages are always admitted.
func (id *IDs) Limited() bool { return id.has&^byKey != 0 && id.Key.Kind != Check }

// Admit removes those ids of a new message for which there is no room, and reports them. The ids must be Limited.
func (x *Index) Admit(now int64, id *IDs, rule *Rule) {
	refuse := func(which idSet, effect string, reached Limit) {
		if reached != noLimit {
			id.has &^= which
			x.budget.Report(effect, reached)
		}
	}
	if id.has&bySequence != 0 {
		refuse(bySequence, "sequence number is not recorded, so a repeat would pass", x.limitForSequence(id))
	}
	const unrecorded = "deduplication id is not recorded, so a repeat would pass"
	if id.has&byQueued != 0 {
		refuse(byQueued, unrecorded, x.limitForID(&x.queued, WindowMax))
	}
	if w := x.window(ownScope); id.has&byWindow != 0 && rule.Keeps && w != nil {
		w.trim(now)
		refuse(byWindow, unrecorded, x.limitForID(w, rule.Size))
	}
}

// limitForSequence returns the limit that keeps a sequence number out.
func (x *Index) limitForSequence(id *IDs) Limit {
	p, most := x.producer(id.producer), producerBytesMax
	more := p.growth(id.sequence)
	if p != nil {
		most *= 2
	}
	switch {
	case more == 0:
	case x.weight+more > most:
		return QueueLimit
	case !x.mayGrow(int64(more)):
		return NodeLimit
	}
	return noLimit
}

// limitForID returns the limit that keeps another id out of w, which may have size ids.
func (x *Index) limitForID(w *window, size int) Limit {
	switch {
	case w.ids >= size:
		return QueueLimit
	case !x.mayGrow(w.growth()):
		return NodeLimit
	}
	return noLimit
}

// affordable returns the size of the window of a scope for its next id: the wanted size, or less if the node has no
// room for a larger ring. Such a window forgets its oldest id for each new id, because its old ids might never expire.
func (x *Index) affordable(scope uint64, size int) int {
	w := x.window(scope)
	if w == nil || w.ids >= size || x.mayGrow(w.growth()) {
		return size
	}
	x.budget.Report("deduplication window stays below its size", NodeLimit)
	return max(w.ids, 1)
}

// mayGrow reports whether the node has room for more bytes of ids.
func (x *Index) mayGrow(more int64) bool {
	if more == 0 {
		return true
	}
	x.Charge()
	return x.budget.MayTrack(x.charged, more)
}

// Charge brings the charge to the Budget up to date.
func (x *Index) Charge() {
	slots := len(x.queued.ring)
	for _, w := range x.windows {
		slots += len(w.ring)
	}
	bytes := int64(slots)*slotBytes + int64(x.weight)
	x.budget.Track(bytes - x.charged)
	x.charged = bytes
}

// Release ends the charge to the Budget. The owner calls it before it discards x.
func (x *Index) Release() {
	x.budget.Track(-x.charged)
	x.charged = 0
}
