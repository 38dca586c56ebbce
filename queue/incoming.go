package queue

import "github.com/warrenmq/warren/internal/trace"

// incoming are messages that are in the log and not committed yet, in the order of their numbers. Only when
// they are does the queue take them in: until then they do not count for a limit, push no other out and reach
// no consumer, for a new leader may not have them. Only a queue that refuses what is too much looks at them
// before: a refusal cannot wait.
type incoming struct {
	list    []arriving
	head    int
	entered uint64        // highest number that is committed
	known   uint64        // highest number whose publisher has an answer already, see Queue.Answer
	bytes   int64         // of bodies
	held    int64         // of memory
	room    chan struct{} // made when held is over its limit, closed when it is not any more
	looks   looks         // calls that wait for them
}

// looks are calls that are about the queue's messages, by the last message before them. A client that has just
// published expects to find its message there, as on a queue that takes them in at once. The channels are
// closed when the calls may go on.
type looks map[uint64]chan struct{}

// look returns a channel that a call has to wait for; nil if all that was published is committed.
func (in *incoming) look() <-chan struct{} {
	if in.len() == 0 {
		return nil
	}
	last := in.list[len(in.list)-1].seq
	may := in.looks[last]
	if may == nil {
		if in.looks == nil {
			in.looks = make(looks)
		}
		may = make(chan struct{})
		in.looks[last] = may
	}
	return may
}

// letLook has all calls go on.
func (in *incoming) letLook() {
	for _, may := range in.looks {
		close(may)
	}
	in.looks = nil
}

type arriving struct {
	item
	from Publisher // nil if nobody wants an answer
	pub  uint64    // the publisher's number
}

// incomingMax is how many bytes may wait to be committed before publishers do.
const incomingMax = 16 << 20

func (in *incoming) len() int { return len(in.list) - in.head }

func (in *incoming) add(it item) {
	in.list = append(in.list, arriving{item: it})
	in.bytes += int64(it.msg.Size)
	in.held += int64(it.msg.Footprint()) + itemOverhead
}

// answer sets the publisher of the last message.
func (in *incoming) answer(from Publisher, pub uint64) {
	c := &in.list[len(in.list)-1]
	c.from, c.pub = from, pub
}

// take takes out the first message, which must have a number up to upTo.
func (in *incoming) take(upTo uint64) (c arriving, ok bool) {
	if in.head == len(in.list) || in.list[in.head].seq > upTo {
		return c, false
	}
	c = in.list[in.head]
	in.list[in.head] = arriving{}
	in.head++
	in.bytes -= int64(c.msg.Size)
	in.held -= int64(c.msg.Footprint()) + itemOverhead
	switch {
	case in.head == len(in.list):
		in.list, in.head = trimmed(in.list), 0
	case in.head > 1024 && in.head > len(in.list)/2:
		n := copy(in.list, in.list[in.head:])
		clear(in.list[n:])
		in.list, in.head = in.list[:n], 0
	}
	if may := in.looks[c.seq]; may != nil {
		close(may)
		if delete(in.looks, c.seq); len(in.looks) == 0 {
			in.looks = nil
		}
	}
	if in.room != nil && in.held <= incomingMax/2 {
		close(in.room)
		in.room = nil
	}
	return c, true
}

func (in *incoming) each(f func(*arriving)) {
	for i := in.head; i < len(in.list); i++ {
		f(&in.list[i])
	}
}

// drop releases all messages and answers nobody.
func (in *incoming) drop() {
	for c, ok := in.take(^uint64(0)); ok; c, ok = in.take(^uint64(0)) {
		c.msg.Release(1)
	}
}

// slow returns a channel that publishers have to wait for; nil if there is room.
func (in *incoming) slow() <-chan struct{} {
	if in.room == nil && in.held > incomingMax {
		in.room = make(chan struct{})
	}
	return in.room
}

// receive gives a message that is borrowed to the log, and has it wait until it is committed.
func (s *state) receive(it item) {
	it.msg = s.adopt(it.msg)
	it.msg.Retain(1)
	s.record(it.msg, &it, 0)
	s.incoming.add(it)
}

// takeIn takes in the messages up to upTo, which are committed, or refuses them.
func (s *state) takeIn(now int64, upTo uint64, ok bool, out *effects) {
	for c, more := s.incoming.take(upTo); more; c, more = s.incoming.take(upTo) {
		if c.from != nil {
			out.confirms = append(out.confirms, confirm{c.from, c.pub, ok})
		}
		if !ok {
			out.traceStep(c.msg, trace.Refused)
		}
		if !ok || s.halted {
			c.msg.Release(1) // the log settles it, or keeps it for the next node that serves the queue
			continue
		}
		s.incoming.entered = c.seq
		s.enter(now, c.item, out)
	}
}

// enter makes a committed message one of the queue's.
func (s *state) enter(now int64, it item, out *effects) {
	out.traceStep(it.msg, trace.Queued)
	if s.dirty {
		s.pump(now, out) // earlier events may have made room for it
	}
	if s.total() == 0 && s.mayDeliver(&it) {
		if c := s.nextConsumer(out); c != nil {
			s.send(c, &it, true, out)
			return
		}
	}
	if s.freezes(it.msg, it.level) {
		s.leaveCold(now, it.msg, &it)
		it.msg.Release(1)
	} else {
		s.enqueue(now, &it)
		s.dirty = s.dirty || s.disk.n > 0 // a consumer may be waiting for a lower priority to be read
	}
	s.trim(out)
	if it.expires != 0 {
		s.expire(now, out)
	}
}
