package system

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
)

// outbound is the part of transactions that brings the messages of decided transactions to their queues. Each queue
// gets its messages in the order of routing. The messages for a slow or unavailable queue wait in the log. Other queues
// are not held up while the vhost has memory to list the waiting messages: see mayRoute.
//
// After a refusal the queue takes none of the later messages in flight (queue.Pipeline), and all are sent again.
//
// After a restart all unsettled messages are routed again. A message skips the queues that had the message at the last
// checkpoint. The other queues recognise a duplicate by its idempotency key.
type outbound struct {
	routedMessages map[uint64]*routedMessage
	destinations   map[*queue.Queue]*destination
	retryAt        int64 // when the first stalled destination is tried again, Unix milliseconds; 0: none is stalled

	kept    map[uint64]*amqp.Message // messages in memory, by number; nil for a lost message
	memory  int64                    // bytes of kept
	reading *[]uint64                // numbers of the messages being read; nil if there is no read
	reads   int                      // counts the reads, so that backlogs and destinations take turns
}

// A routedMessage is a message whose destinations are known.
type routedMessage struct {
	of   *transaction
	left int // destinations that lack the message
}

// A destination is a queue with routed messages to get.
type destination struct {
	*channel
	seqs    []uint64 // numbers of the messages, in order; 0 for a message that has arrived
	first   uint64   // number of the publish of seqs[0]
	next    int      // index of the next message to send, at most forwardMax
	bytes   int64    // of the messages sent since none was in flight
	retryAt int64    // 0 unless the queue has refused a message

	// byOwner has the numbers of the publishes of each owner, from the first that has not arrived.
	byOwner map[*account][]uint64
}

// keptMax is the size of the messages that a queue of transactions keeps in memory, in bytes. keptMax also limits the
// messages in flight to one destination, because a destination cannot slow its sender down. Tests lower the value.
var keptMax int64 = 16 << 20

func (r *outbound) forget() {
	r.dropKept()
	*r = outbound{routedMessages: map[uint64]*routedMessage{}, destinations: map[*queue.Queue]*destination{}}
}

func (r *outbound) dropKept() {
	for seq := range r.kept {
		r.unkeep(seq)
	}
	r.kept = nil
}

// hasRoom reports whether another message may stay in memory. The limit of the cache is not enough, because the cache
// may be larger than the node's watermark.
func (x *transactions) hasRoom() bool {
	return x.memory < min(keptMax, x.limits.Memory.Share()/3) && !x.host.Cache().Full()
}

// keep takes over a reference to message seq. m is nil if the message is lost.
func (r *outbound) keep(seq uint64, m *amqp.Message) {
	r.unkeep(seq)
	container.Put(&r.kept, seq, m)
	r.memory += memoryOf(m)
}

func (r *outbound) unkeep(seq uint64) {
	m, ok := r.kept[seq]
	if !ok {
		return
	}
	delete(r.kept, seq)
	r.memory -= memoryOf(m)
	if m != nil {
		m.Release(1)
	}
}

// settle removes a message of t from the log.
func (x *transactions) settle(t *transaction, seq uint64) {
	x.unkeep(seq)
	x.log.Settle(seq, seq)
	x.stats.Releasing--
	t.left--
}

// forward routes a slice of each backlog, and sends the routed messages that are in memory. Then forward starts reading
// the next missing messages.
func (x *transactions) forward(now int64, out *queue.Effects) {
	x.retryAt = 0
	missing := x.route(now, out)
	window := x.window(now)
	var unsent []uint64 // of several destinations, because their windows may be small
	for to, d := range x.destinations {
		if more := x.send(now, d, window); more != nil && len(unsent) < forwardMax {
			unsent = append(unsent, more...)
		}
		d.flush()
		if len(d.seqs) == 0 {
			delete(x.destinations, to)
		} else if d.retryAt != 0 && d.inFlight == 0 && (x.retryAt == 0 || d.retryAt < x.retryAt) {
			x.retryAt = d.retryAt
		}
	}
	if unsent != nil {
		missing = append(missing, unsent)
	}
	if missing != nil && x.reading == nil {
		x.reads++
		x.read(missing[x.reads%len(missing)])
	}
}

// window returns how many messages each destination may have in flight. The destinations share copiesMax equally, so a
// slow destination cannot take the share of another. A destination that waits for its retry needs no share.
func (x *transactions) window(now int64) int {
	sharing := 0
	for _, d := range x.destinations {
		if d.retryAt <= now {
			sharing++
		}
	}
	return min(max(CopiesMax/max(sharing, 1), 1), forwardMax)
}

// routeMessage finds the destinations of a message, and returns their number. m is nil if the message is lost.
func (x *transactions) routeMessage(t *transaction, seq uint64, m *amqp.Message) int {
	switch {
	case m == nil:
		x.found = x.found[:0]
	case t.decision == dedup.GiveUp:
		x.found = x.owner.RouteAbandoned(m, x.found[:0])
	default:
		x.found = x.owner.Route(m, x.found[:0])
	}
	n := len(x.found)
	x.found = x.remainingQueues(t.account, position{t.decisionSeq, seq}, x.found)
	if len(x.found) == 0 {
		x.settle(t, seq)
		return n
	}
	x.routedMessages[seq] = &routedMessage{t, len(x.found)}
	t.account.undelivered += len(x.found)
	x.chargeFor(t, destinationCost*int64(len(x.found)))
	for _, to := range x.found {
		d := x.destinations[to]
		if d == nil {
			d = &destination{byOwner: map[*account][]uint64{}}
			d.channel = x.newChannel(to, func(now int64, numbers []uint64, ok bool) {
				x.answered(now, d, numbers, ok)
			})
			d.pipeline = new(queue.Pipeline)
			x.destinations[to] = d
		}
		d.byOwner[t.account] = append(d.byOwner[t.account], d.first+uint64(len(d.seqs)))
		d.seqs = append(d.seqs, seq)
	}
	clear(x.found)
	return n
}

// send sends those of the first window messages of d that are not sent yet. Sending stops at a message that is not in
// memory. The result then has the numbers of that message and of some later messages, and is a part of d.seqs.
func (x *transactions) send(now int64, d *destination, window int) (missing []uint64) {
	if d.retryAt != 0 {
		if d.inFlight > 0 || now < d.retryAt {
			return nil
		}
		d.retryAt, d.next = 0, 0
		d.pipeline.Reset()
	}
	if d.inFlight == 0 {
		d.bytes = 0
	}
	for ; d.next < min(len(d.seqs), window) && d.bytes < keptMax && x.maySend(); x.trim(d) {
		seq := d.seqs[d.next]
		switch m, ok := x.kept[seq]; {
		case seq == 0:
		case !ok:
			return d.seqs[d.next:min(len(d.seqs), d.next+window)]
		case m == nil:
			x.arrived(now, d, d.next)
		case x.routedMessages[seq].of.decision == dedup.GiveUp:
			letter := x.keepCopy(m)
			Abandon(letter)
			d.addNext(letter, true)
			letter.Release(1)
		case checkQueueOf(m) != "":
			plain := x.keepCopy(m)
			dropCheckQueue(plain)
			x.keep(seq, plain)
			d.addNext(x.share(seq, plain), false)
		default:
			d.addNext(x.share(seq, m), false)
		}
		d.next++
	}
	return nil
}

// share replaces the kept message m by the result of amqp.Message.Share, if that pays. The result is borrowed.
func (x *transactions) share(seq uint64, m *amqp.Message) *amqp.Message {
	shared := m.Share(x.routedMessages[seq].left)
	if shared == nil {
		return m
	}
	x.keep(seq, shared)
	return shared
}

func (d *destination) addNext(m *amqp.Message, letter bool) {
	if number := d.first + uint64(d.next); letter {
		d.addDeadLetter(m, number, letterChannel{d.channel})
	} else {
		d.add(m, number)
	}
	d.bytes += int64(m.Footprint())
}

// advance removes the publishes that have arrived from the front of an owner's list.
func (d *destination) advance(a *account) {
	rest := d.byOwner[a]
	for len(rest) > 0 && d.seqs[rest[0]-d.first] == 0 {
		rest = rest[1:]
	}
	if len(rest) == 0 {
		delete(d.byOwner, a)
	} else {
		d.byOwner[a] = rest
	}
}

// trim removes the messages that have arrived from the front of d.
func (x *transactions) trim(d *destination) {
	for len(d.seqs) > 0 && d.seqs[0] == 0 {
		d.seqs, d.first, d.next = d.seqs[1:], d.first+1, max(d.next-1, 0)
		x.passed++
	}
}

func (x *transactions) answered(now int64, d *destination, numbers []uint64, ok bool) {
	if !ok {
		d.retryAt = now + RetryDelay
		return
	}
	for _, number := range numbers {
		x.arrived(now, d, int(number-d.first))
	}
	x.trim(d)
}

// arrived records that d has its message i.
func (x *transactions) arrived(now int64, d *destination, i int) {
	seq := d.seqs[i]
	d.seqs[i] = 0
	p := x.routedMessages[seq]
	d.advance(p.of.account)
	p.of.account.undelivered--
	x.chargeFor(p.of, -destinationCost)
	p.left--
	if p.left > 0 {
		x.checkpointSoon(now)
		return
	}
	delete(x.routedMessages, seq)
	x.settle(p.of, seq)
	x.close(p.of)
}

// read starts reading message seqs[0], and as many of the other messages as fit into the same read. No message in seqs
// is settled before the result arrives, because each message still has to be routed or sent.
func (x *transactions) read(seqs []uint64) {
	if !x.hasRoom() {
		x.dropKept()
	}
	first := seqs[0]
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool {
		_, kept := x.kept[seq]
		return kept || seq < first
	})
	slices.Sort(seqs)
	seqs = slices.Compact(seqs)
	x.reading = &seqs
	x.log.Read(seqs, func(_ int64, r queue.ReadResult) {
		if x.reading == &seqs {
			x.reading = nil
			x.haveRead(seqs, r)
		}
	})
}

// haveRead keeps the messages that were read. seqs is sorted.
func (x *transactions) haveRead(seqs []uint64, r queue.ReadResult) {
	lost := 0
	for _, seq := range seqs {
		m, status := r.Message(seq)
		if status == queue.ReadSkipped {
			break
		}
		if status != queue.ReadMissing {
			x.host.Counters().DiskReads++
		}
		if m == nil {
			lost++
		} else {
			m.Retain(1)
			m.Charge(x.host.Cache())
		}
		x.keep(seq, m)
	}
	x.host.ReportLost(lost)
}
