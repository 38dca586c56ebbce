package queue

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/queue/rpc"
)

// A feed is a stream as the subscriptions that this node serves see it. It tells them of new messages, and has a cache
// of decoded ones that they share (stream_page.go). They use it on their own runners, so a hundred subscriptions do not
// queue up at the stream's. Like the stream's consumers they read committed chunks from any copy.
type feed struct {
	// immutable
	stream *Queue
	budget *Cache

	// owned by the stream's runner
	followers []*follower
	told      cursor // end of the stream according to the serving node, until this node's copy has got as far
	leader    leadership

	mu     sync.Mutex // guards the fields below
	now    TailState
	source Source // nil while the stream has no log
	last   uint64 // last chunk with messages below now.next, or a later one
	closed bool   // it has no followers any more
	pages  pages
}

// A leadership tells one time of serving a stream from the next. It is zero while this node knows of no leader.
type leadership struct {
	here         bool
	conversation uint64 // with another node
}

// A TailState describes the messages that a feed has.
type TailState struct {
	First, Next   uint64    // offset of the oldest message, and after the newest
	Newest        int64     // no message was stored later, Unix milliseconds
	AverageSize   int64     // size of recent bodies, in bytes
	Version       uint64    // changes with first, next and leaders
	Epoch         uint32    // changes when the stream has lost committed messages
	Kept          uint64    // offset of the first message that was lost then
	LeaderChanges uint32    // changes when the stream gets or loses a leader
	Former        Watermark // end of the stream at that moment; the pages may have these messages
}

// A follower connects a subscription to a feed.
type follower struct {
	// immutable
	q, stream *Queue

	feed  *feed       // set before prime returns
	waits atomic.Bool // the next change of the feed has to wake q
	near  atomic.Bool // q has consumers, and is about to read the newest messages
	left  atomic.Bool
}

// nearMessages is the backlog up to which a subscription counts as keeping up.
const nearMessages = 1 << 16

// follow makes a subscription a follower of the stream q. It counts as one of its consumers.
func (q *Queue) follow(subscription *Queue) *follower {
	f, st := &follower{q: subscription, stream: q}, q.stream()
	q.post(inTurn, func(int64) {
		if st.feed == nil {
			st.feed = &feed{stream: q, budget: st.budget(), pages: pages{account: st.account}}
		}
		f.feed, st.feed.followers = st.feed, append(st.feed.followers, f)
		st.watching.Store(true)
	}, nil)
	return f
}

// prime makes the feed of f cover all messages that were confirmed so far. It waits for the serving node. Without
// that node sure is false: a copy may not know that its last chunks are committed. It has to reach the offset seen
// then.
func (q *Queue) prime(f *follower, seen uint64) (sure bool, err error) {
	stats, _, err := q.survey(true)
	if err != nil {
		return false, err
	}
	if stats.Away && stats.Stream.Next < seen {
		return false, errMissing
	}
	st, e := q.stream(), &stats.Stream
	if !q.do(inTurn, func(int64) {
		st.advance(e.LastChunk, e.Next)
		f.feed.show(e, st.source())
	}) {
		return false, q.errGone()
	}
	return !stats.Away, nil
}

// leave undoes follow. Any goroutine may call it, any number of times.
func (f *follower) leave() {
	if f.left.Swap(true) {
		return
	}
	st := f.stream.stream()
	f.stream.post(inTurn, func(int64) {
		f.feed.followers = slices.DeleteFunc(f.feed.followers, func(o *follower) bool { return o == f })
		if st.followers() == 0 {
			st.closeFeed()
			st.watching.Store(st.readers.n > 0)
		}
	}, nil)
}

// followers returns the number of subscriptions that follow the stream on this node.
func (st *stream) followers() int {
	if st.feed == nil {
		return 0
	}
	return len(st.feed.followers)
}

// closeFeed releases the memory of the feed, if there is one, and ends its reads.
func (st *stream) closeFeed() {
	if f := st.feed; f != nil {
		f.mu.Lock()
		f.closed = true
		f.pages.clear()
		f.mu.Unlock()
		st.feed = nil
	}
}

// await makes the next change of the feed wake the subscription, which has seen the given version.
func (f *follower) await(version uint64) {
	f.waits.Store(true)
	if f.feed.extent().Version != version && f.waits.Swap(false) {
		f.q.Post(Event{kind: kindTick})
	}
}

func (f *feed) extent() TailState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now
}

// runFeed passes the changes of the stream on to its feed. It is called after each batch, before the confirms are
// sent, so a client finds a confirmed message in a subscription on the same node.
func (st *stream) runFeed(now int64) {
	f, c := st.feed, &st.contact
	f.ledBy(st.q.proxy, Watermark{c.next, c.newest})
	if st.q.proxy == nil {
		f.show(new(st.extent()), st.source())
	} else {
		// The serving node's word usually comes just before the chunks. Under load a newer one has come by then.
		for _, end := range [...]cursor{f.told, {c.told, c.next}} {
			f.told = end
			if end.seq > st.last {
				break
			}
			e := Extent{First: min(c.first, end.offset), Next: end.offset, Newest: c.newest, LastChunk: end.seq}
			f.show(&e, st.source())
		}
	}
	f.mu.Lock()
	f.pages.sweep(now)
	f.mu.Unlock()
}

// ledBy tells the followers if the stream's leader has changed. a is nil if this node serves the stream. told is the
// last end that another node has announced: the feed may reach that end after the change.
func (f *feed) ledBy(a *Proxy, told Watermark) {
	leader := leadership{here: a == nil}
	if a != nil && a.open {
		leader.conversation = a.conversation
	}
	if leader == f.leader {
		return
	}
	f.leader = leader
	f.mu.Lock()
	f.now.Former = Watermark{max(f.now.Next, told.Next), max(f.now.Newest, told.Time)}
	f.now.LeaderChanges++
	f.now.Version++
	f.mu.Unlock()
	f.wake()
}

// show extends the feed to e, and wakes the followers that wait for that. The caller is the stream's runner.
func (f *feed) show(e *Extent, source Source) {
	f.mu.Lock()
	n := &f.now
	changed := e.First > n.First || e.Next > n.Next
	n.First, n.Next, f.last, f.source = max(n.First, e.First), max(n.Next, e.Next), max(f.last, e.LastChunk), source
	n.Newest = max(n.Newest, e.Newest)
	if changed {
		n.Version++
	}
	if e.Bytes > 0 && !f.pages.sampled { // too high, because it includes the properties
		n.AverageSize = e.Bytes / int64(e.Next-e.First)
	}
	f.mu.Unlock()
	if changed {
		f.wake()
	}
}

// wake runs the subscriptions that wait for a change. One goroutine does that for many of them: most have little to do.
func (f *feed) wake() {
	var idle []*Queue
	for _, one := range f.followers {
		if one.waits.Load() && one.waits.Swap(false) && one.q.enter(Event{kind: kindTick}) {
			idle = append(idle, one.q)
		}
	}
	for some := range slices.Chunk(idle, wakeTogether) {
		go func() { // ends when each has had its turn
			flusher := NewFlusher()
			for _, q := range some {
				q.run(flusher, runRounds)
			}
			flusher.Close()
		}()
	}
}

const wakeTogether = 32

// rewind makes the followers forget the messages from an offset on. The caller is the stream's runner.
func (f *feed) rewind(last, next uint64) {
	f.mu.Lock()
	n := &f.now
	n.First, n.Next, n.Kept, f.last, f.told = min(n.First, next), next, next, last, cursor{}
	n.Epoch++
	n.Version++
	f.pages.clear()
	f.mu.Unlock()
	f.wake()
}

// forget drops the pages, because a follower has found reused offsets. before is the feed as it was before the serving
// node described the stream as e. The caller is the stream's runner.
func (f *feed) forget(before *TailState, e *Extent) {
	f.mu.Lock()
	f.now.Newest = max(f.now.Newest, e.Newest)
	f.pages.clear()
	f.mu.Unlock()
	if e.Next < before.Next && f.extent().Epoch == before.Epoch {
		f.rewind(e.LastChunk, e.Next)
	}
}

// near reports whether any follower is about to read the newest messages. f may be nil.
func (f *feed) near() bool {
	return f != nil && slices.ContainsFunc(f.followers, func(one *follower) bool { return one.near.Load() })
}

// tellFirst sends the offset of the oldest message to a peer that has subscriptions, if it has changed. They
// settle all earlier messages for good. So a stopped stream says nothing: its extent is empty, but its log is not.
func (st *stream) tellFirst(g *Peer) {
	if !g.followed || st.q.state.closed() {
		return
	}
	if first := st.extent().First; first != g.toldFirst {
		g.toldFirst = first
		g.send(rpc.Note{Kind: rpc.First, Number: first})
	}
}
