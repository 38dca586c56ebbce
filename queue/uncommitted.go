package queue

import (
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/limits/backpressure"
	"github.com/warrenmq/warren/internal/observability/trace"
)

// uncommitted holds the messages that are in the log but not committed yet, in order of their numbers. A message enters
// the queue only when it is committed, because a new leader may lack the message. Until then the message pushes no
// other message out, and reaches no consumer. The message counts for a length limit only in a queue that rejects
// publishes, because a refusal cannot wait.
type uncommitted struct {
	list    container.Deque[uncommittedMessage]
	entered uint64                   // highest committed number that has entered the queue
	known   uint64                   // highest number whose publisher already has an answer, see Queue.FlushConfirms
	bytes   int64                    // size of the bodies
	held    int64                    // memory in use, bytes
	room    backpressure.Signal      // on while held is too high
	waiters map[uint64]chan struct{} // of the calls that wait, by the last message published before the call
	opening chan struct{}            // closed when a subscription has heard of its stream; else nil
}

// barrier returns a channel that a call has to wait for; nil if all publishes are committed. Calls about the queue's
// messages wait because a client that has just published expects to find its message, as in a queue without mirrors.
func (in *uncommitted) barrier() <-chan struct{} {
	if in.len() == 0 {
		return in.opening
	}
	last := in.list.Back().seq
	wake := in.waiters[last]
	if wake == nil {
		if in.waiters == nil {
			in.waiters = make(map[uint64]chan struct{})
		}
		wake = make(chan struct{})
		in.waiters[last] = wake
	}
	return wake
}

// wakeAll wakes all waiting calls.
func (in *uncommitted) wakeAll() {
	for _, wake := range in.waiters {
		close(wake)
	}
	in.waiters = nil
	in.open()
}

// open wakes the calls that wait for a subscription's stream.
func (in *uncommitted) open() {
	if in.opening != nil {
		close(in.opening)
		in.opening = nil
	}
}

type uncommittedMessage struct {
	item
	from Publisher // nil if no confirm is wanted
	pub  uint64    // the publisher's number
}

// uncommittedMax is the size of uncommitted messages, in bytes, beyond which publishers wait.
const uncommittedMax = 16 << 20

func (in *uncommitted) len() int { return in.list.Len() }

func (in *uncommitted) add(it item) {
	in.list.PushBack(uncommittedMessage{item: it})
	in.bytes += int64(it.msg.Size)
	in.held += int64(it.msg.Footprint()) + MessageOverhead
}

// answer notes the publisher that is to get the confirm of the last message. It sends nothing: see state.applyCommit.
func (in *uncommitted) answer(from Publisher, pub uint64) {
	c := in.list.Back()
	c.from, c.pub = from, pub
}

// take removes and returns the first message, if its number is at most upTo.
func (in *uncommitted) take(upTo uint64) (c uncommittedMessage, ok bool) {
	if in.list.Len() == 0 || in.list.Front().seq > upTo {
		return c, false
	}
	c = in.list.PopFront()
	in.bytes -= int64(c.msg.Size)
	in.held -= int64(c.msg.Footprint()) + MessageOverhead
	if wake := in.waiters[c.seq]; wake != nil {
		close(wake)
		delete(in.waiters, c.seq)
		if len(in.waiters) == 0 {
			in.waiters = nil
		}
	}
	in.room.Relieve(in.held, uncommittedMax)
	return c, true
}

func (in *uncommitted) each(f func(*uncommittedMessage)) {
	for i := range in.list.Len() {
		f(in.list.At(i))
	}
}

// drop releases all messages without answering their publishers.
func (in *uncommitted) drop() {
	for c, ok := in.take(^uint64(0)); ok; c, ok = in.take(^uint64(0)) {
		c.msg.Release(1)
	}
}

// slow returns a channel that publishers have to wait for; nil if there is room.
func (in *uncommitted) slow() <-chan struct{} { return in.room.Check(in.held, uncommittedMax) }

// waitsForCommit reports whether a new message has to wait in uncommitted. With mirrors every message waits.
// Without mirrors a message with commitFirst waits: its sender repeats the message until it is stored, so a copy that
// may still fail must not be delivered. The messages behind a waiting message wait too, to keep their order.
func (s *state) waitsForCommit(a *arrival) bool {
	return s.disk.committed || s.uncommitted.len() > 0 || a.commitFirst
}

// bypassMirrors delivers a borrowed message at once if it is best effort, and would be the next for a consumer that has
// room. Such a message never enters the log. The result is false if the message has to wait like the others.
func (s *state) bypassMirrors(it *item, a *arrival, out *Effects) bool {
	if !it.msg.BestEffort() || a.ids.Any() || s.uncommitted.len()+s.total() > 0 || s.order != nil || s.retainsAcked() ||
		s.disk.pressure.overdrawn || !s.mayDeliver(it) {
		return false
	}
	c := s.consumerFor(it, out)
	if c == nil {
		return false
	}
	out.Trace(it.msg, trace.Queued)
	if s.disk.watermark == it.seq-1 { // the mirrors need not hear of it
		s.disk.watermark = it.seq
	}
	s.uncommitted.entered = it.seq
	if !c.NoAck {
		it.msg = s.adopt(it.msg)
	}
	s.send(c, it, false, out)
	return true
}

// appendUncommitted appends a borrowed message to the log, and keeps the message in uncommitted until it is committed.
func (s *state) appendUncommitted(it item, a *arrival) {
	arena := &s.arena
	if s.total() > 0 { // else a consumer may get the message from memory
		arena = s.arenaForLog()
	}
	it.msg = arena.Adopt(it.msg, s.storage.cache)
	it.msg.Retain(1)
	s.record(it.msg, a, &it, 0)
	s.uncommitted.add(it)
}

// applyCommit applies the log's outcome to the uncommitted messages up to upTo. If ok is true their publishes are
// confirmed, and the messages enter the queue. Otherwise the publishes are refused.
func (s *state) applyCommit(now int64, upTo uint64, ok bool, out *Effects) {
	for c, more := s.uncommitted.take(upTo); more; c, more = s.uncommitted.take(upTo) {
		out.tell(c.from, c.pub, ok)
		if !ok {
			out.Trace(c.msg, trace.Refused)
		}
		if !ok || s.halted {
			c.msg.Release(1) // the log settles it, or keeps it for the next leader
			continue
		}
		s.uncommitted.entered = c.seq
		s.enter(now, c.item, out)
	}
}

// enter adds a committed message to the queue.
func (s *state) enter(now int64, it item, out *Effects) {
	out.Trace(it.msg, trace.Queued)
	if s.dirty {
		s.pump(now, out) // earlier events may have made room for it
	}
	if key := keyID(0); s.total() == 0 && s.mayDeliver(&it) && (s.order == nil || s.order.admits(it.msg, &key)) {
		if c := s.consumerFor(&it, out); c != nil {
			s.holdKey(s.send(c, &it, true, out), key, c)
			return
		}
	}
	s.dirty = s.dirty || s.overtaking() // it may pass other messages
	if s.pagesOut(it.msg, &arrival{}, it.level) {
		s.appendCold(now, &it)
		it.msg.Release(1)
	} else {
		s.enqueue(now, &it)
		s.dirty = s.dirty || s.mayNeedRead() // a consumer may be waiting for a lower priority to be read
	}
	s.trim(out)
	if it.expires != 0 {
		s.expire(now, out)
	}
}
