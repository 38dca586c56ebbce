package replica

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// copies implements stream.Copies for one stream. Committed entries are the same in every log that has them, so they
// are read from this node's log if possible, and otherwise fetched from any other node.
type copies struct {
	r  *Replicas
	id mirror.GroupID

	committed atomic.Uint64
	here      atomic.Bool
	current   atomic.Bool
	changed   atomic.Pointer[func()]
	late      atomic.Bool // the last fetch from other nodes has waited for fetchHedgeAfter
}

// Copies returns the copies of a stream's log. Call Copies before Decided gets the stream's first decision. fresh is
// false if Copies was called for the stream before.
func (r *Replicas) Copies(id mirror.GroupID) (_ stream.Copies, fresh bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fresh = r.copies[id] == nil
	if fresh {
		r.copies[id] = &copies{r: r, id: id}
	}
	return r.copies[id], fresh
}

// Committed implements stream.Copies, like Current, Watch, Cache, Read and ReadRegions.
func (c *copies) Committed() (seq uint64, ok bool) { return c.committed.Load(), c.here.Load() }

func (c *copies) Current() bool { return c.current.Load() }

func (c *copies) Watch(changed func()) { c.changed.Store(&changed) }

func (c *copies) Cache() *queue.Cache { return c.r.opt.Cache }

// announce shows a stream how far this node's log is committed.
func (p *replica) announce() {
	if p.decision == nil || !p.decision.Policy.Stream {
		return
	}
	p.r.mu.RLock()
	c := p.r.copies[p.id]
	p.r.mu.RUnlock()
	if c == nil {
		return
	}
	n, inSync := uint64(p.group.Committed()), slices.Contains(p.decision.InSync, p.r.self)
	moved := c.committed.Swap(n) != n
	c.here.Store(n > 0 || inSync)
	c.current.Store(inSync && (n > 0 || p.group.Last() == 0)) // a start forgets how far the log is committed
	if changed := c.changed.Load(); moved && changed != nil && p.log == nil {
		(*changed)()
	}
}

// A fetchResponse is one node's answer to a read of committed entries.
type fetchResponse struct {
	node mirror.NodeID
	// The response covers the entries from first to last. The entries before first are settled. The node does not know
	// entries after last to be committed. last is 0 if the node knows nothing. For a repairFrame see replica.survey.
	first, last uint64
	list        []store.Message // live entries from first on, perhaps not all
}

// A fetchRequest asks for committed entries, as the parameters of stream.Source.Read do.
type fetchRequest struct {
	from, to uint64
	maxBytes int
	regions  chunk.Format // see stream.RegionSource; 0: none
}

// readCommitted reads committed entries from this node's log, and calls done on any goroutine. The response ends before
// the first unreadable entry, whose repair begins.
func (r *Replicas) readCommitted(id mirror.GroupID, req fetchRequest, done func(fetchResponse)) {
	p := r.find(id)
	if p == nil {
		done(fetchResponse{})
		return
	}
	p.post(event{kind: called, f: func() {
		if r.closed.Load() || p.gone {
			done(fetchResponse{})
			return
		}
		direct := p.log != nil && p.log.direct != nil // the only copy has all committed entries
		last, source := req.to, stream.Source(p.local.storage)
		if !direct { // after the stored entries an absent entry need not be settled: a write may have failed just now
			last, source = min(last, uint64(min(p.group.Committed(), p.group.LastStored()))), p.local.reader()
		}
		if req.regions != 0 {
			source = stream.RegionSource(source, req.regions)
		}
		have := func(list []store.Message, err error) {
			x := fetchResponse{first: last + 1, last: last, list: list}
			if n := slices.IndexFunc(list, func(m store.Message) bool { return m.Err != nil }); n >= 0 {
				p.repairMet(list)
				store.ReleaseAll(list[n:])
				clear(list[n:])
				x.list = list[:n]
			}
			if len(x.list) > 0 {
				x.first = list[0].Seq
			} else if err != nil || len(list) > 0 {
				x = fetchResponse{}
			}
			done(x)
		}
		switch {
		case last < req.from:
			done(fetchResponse{})
		case direct:
			source.Read(req.from, last, req.maxBytes, have)
		default:
			entries := mirror.Range{From: mirror.Index(req.from), To: mirror.Index(last)}
			p.local.readFrom(source, entries, req.maxBytes, have)
		}
	}})
}

// repairMet repairs the unreadable entries that a stream's reader has met, in the background. list is borrowed.
func (p *replica) repairMet(list []store.Message) {
	if !p.repairs.CompareAndSwap(false, true) {
		return
	}
	var bad []store.Message
	for _, m := range list {
		if m.Err != nil {
			bad = append(bad, store.Message{Seq: m.Seq, Err: m.Err})
		}
	}
	p.repairRead(bad, func() { p.repairs.Store(false) }, func(list []store.Message, _ error) {
		store.ReleaseAll(list)
		p.repairs.Store(false)
	})
}

// A fetch is a call of copies.Read.
type fetch struct {
	fetchRequest
	done func([]store.Message, error)
}

var errUnavailable = errors.New("replica: no node with the entry answers")

func (c *copies) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	c.fetch(&fetch{fetchRequest: fetchRequest{from, to, maxBytes, 0}, done: done})
}

func (c *copies) ReadRegions(format chunk.Format, from, to uint64, maxBytes int, done func([]store.Message, error)) {
	c.fetch(&fetch{fetchRequest: fetchRequest{from, to, maxBytes, format}, done: done})
}

func (c *copies) fetch(f *fetch) {
	c.r.readCommitted(c.id, f.fetchRequest, func(x fetchResponse) {
		if !f.take(x) {
			go c.ask(f) // ends with an answer, or after fetchTimeout
		}
	})
}

// take takes ownership of a response, and reports whether the response has ended the fetch.
func (f *fetch) take(x fetchResponse) (ended bool) {
	if x.last == 0 {
		return false
	}
	f.from = max(f.from, x.first)
	list, n := x.list, 0
	for n < len(list) && list[n].Seq == f.from+uint64(n) { // release 0.1.0 leaves out unreadable entries
		n++
	}
	store.ReleaseAll(list[n:])
	clear(list[n:])
	ended = n > 0 || f.from > f.to
	if ended {
		f.done(list[:n], nil)
	}
	return ended
}

const (
	fetchHedgeAfter = time.Second      // after which the next node is asked too
	fetchTimeout    = 10 * time.Second // after the last node was asked
	fetchMaxStall   = 2 * time.Second  // of a link that still takes the answer: see amqp.NodeFrame.MaxStall
)

// ask asks the other nodes for entries that this node lacks, the leader first.
func (c *copies) ask(f *fetch) {
	r := c.r
	r.mu.RLock()
	d, self := r.decisions[c.id], r.self.Node
	r.mu.RUnlock()
	if d == nil {
		f.done(nil, store.ErrClosed) // the stream is deleted
		return
	}
	nodes := slices.DeleteFunc(d.PossibleCopies(), func(n mirror.NodeID) bool { return n == self })
	number, answers := r.fetches.open(2 * len(nodes))
	defer r.fetches.close(number)
	maxBytes := f.maxBytes
	if c.late.Load() {
		maxBytes = min(maxBytes, lateFetchMax)
	}
	request := amqp.AppendUvarints([]byte{fetchFrame}, uint64(c.id), number, f.from, f.to, uint64(maxBytes))
	began := time.Now()
	var asked []mirror.NodeID
	for (len(nodes) > 0 || len(asked) > 0) && !r.closed.Load() {
		if len(nodes) > 0 {
			n := nodes[0]
			nodes = nodes[1:]
			if !r.request(n, c.id, request) {
				continue
			}
			asked = append(asked, n)
		}
		wait := fetchHedgeAfter
		if len(nodes) == 0 {
			wait = fetchTimeout
		}
		select {
		case x := <-answers:
			asked = slices.DeleteFunc(asked, func(n mirror.NodeID) bool { return n == x.node })
			c.late.Store(time.Since(began) >= fetchHedgeAfter)
			if f.take(x) {
				return
			}
		case <-time.After(wait):
			c.late.Store(true)
			if len(nodes) == 0 {
				asked = nil
			}
		}
	}
	if r.closed.Load() {
		f.done(nil, store.ErrClosed)
	} else {
		f.done(nil, errUnavailable)
	}
}

// fetches routes the answers of other nodes to the fetches that wait for them.
type fetches struct {
	mu      sync.Mutex // guards the fields below
	last    uint64
	waiting map[uint64]chan fetchResponse
}

// open returns the number of a new fetch, and a channel with room for n answers.
func (s *fetches) open(n int) (uint64, <-chan fetchResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting == nil {
		// Start from the clock, so that an answer to this node's previous process matches no fetch of this process.
		s.waiting, s.last = map[uint64]chan fetchResponse{}, uint64(time.Now().UnixNano())
	}
	s.last++
	s.waiting[s.last] = make(chan fetchResponse, n)
	return s.last, s.waiting[s.last]
}

// close ends a fetch, and releases the answers that it has not taken.
func (s *fetches) close(number uint64) {
	s.mu.Lock()
	answers := s.waiting[number]
	delete(s.waiting, number)
	s.mu.Unlock()
	for len(answers) > 0 {
		store.ReleaseAll((<-answers).list)
	}
}

// answer passes x to a fetch, or releases it.
func (s *fetches) answer(number uint64, x fetchResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case s.waiting[number] <- x:
	default:
		store.ReleaseAll(x.list)
	}
}

// cancel tells all fetches that a node will not answer.
func (s *fetches) cancel(n mirror.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, answers := range s.waiting {
		select {
		case answers <- fetchResponse{node: n}:
		default:
		}
	}
}

// request sends a frame about a queue to a node, and reports success.
func (r *Replicas) request(n mirror.NodeID, id mirror.GroupID, frame []byte) (sent bool) {
	return r.isReady(n) && r.opt.Net.Send(n, amqp.NodeFrame{Queue: uint64(id), Parts: [][]byte{frame}}) == nil
}

// askOne sends a frame about a queue to a node, and returns the response. The response is zero if none arrives within
// limit, or before cancel is closed.
func (r *Replicas) askOne(
	cancel <-chan struct{}, n mirror.NodeID, limit time.Duration, frame byte, id mirror.GroupID, numbers ...uint64,
) fetchResponse {
	number, answers := r.fetches.open(4) // with room for the cancellations of other nodes
	defer r.fetches.close(number)
	req := amqp.AppendUvarints(amqp.AppendUvarints([]byte{frame}, uint64(id), number), numbers...)
	if r.closed.Load() || !r.request(n, id, req) {
		return fetchResponse{}
	}
	for timeout := time.After(limit); !r.closed.Load(); {
		select {
		case x := <-answers:
			if x.node == n {
				return x
			}
		case <-timeout:
			return fetchResponse{}
		case <-cancel:
			return fetchResponse{}
		}
	}
	return fetchResponse{}
}

// First bytes of frames about fetches. Uvarints follow.
const (
	fetchFrame    = 3 // queue, number of the fetch, from, to, bytes
	responseFrame = 4 // number of the fetch, first, last; then the entries, as in a Ship
	repairFrame   = 5 // queue, number of the fetch; then index and epoch of each entry
	verifyFrame   = 6 // queue, number of the fetch, from, to, 0, 0. The answer has no entries
	damagedFrame  = 7 // only release 0.1.0 sends it
)

// serveFetch answers a fetchFrame, of which b is the rest.
func (r *Replicas) serveFetch(to mirror.NodeID, b []byte) error {
	c := amqp.Cursor{Rest: b}
	id, number, from, last, maxBytes := c.Uvarint(), c.Uvarint(), c.Uvarint(), c.Uvarint(), c.Uvarint()
	if c.Bad || from == 0 {
		return errEntries
	}
	req := fetchRequest{from: from, to: last, maxBytes: int(min(maxBytes, fetchMax))}
	r.readCommitted(mirror.GroupID(id), req, func(x fetchResponse) {
		defer store.ReleaseAll(x.list)
		r.sendResponseWithin(fetchMaxStall, to, number, x)
	})
	return nil
}

// sendResponse answers the fetch with a number. The entries are borrowed.
func (r *Replicas) sendResponse(to mirror.NodeID, number uint64, x fetchResponse) {
	r.sendResponseWithin(0, to, number, x)
}

// sendResponseWithin is sendResponse with an amqp.NodeFrame.MaxStall.
func (r *Replicas) sendResponseWithin(maxStall time.Duration, to mirror.NodeID, number uint64, x fetchResponse) {
	sent := encode(0, x.list)
	defer sent.release()
	head := amqp.AppendUvarints([]byte{responseFrame}, number, x.first, x.last)
	f := amqp.NodeFrame{Parts: [][]byte{head, sent.b}, Attachments: sent.buf.Attachments()}
	f.Held, f.MaxStall = []*amqp.Buffer{sent.buf}, maxStall
	if err := r.opt.Net.Send(to, f); err != nil {
		r.opt.Log.Debug("fetched entries not sent", "node", to, "error", err) // the node asks again
	}
}

// fetchMax limits the entries of a responseFrame, in bytes, so that they fit a pooled buffer. A single entry may be
// larger.
const fetchMax = 248 << 10

// lateFetchMax replaces fetchMax while answers are late. On a slow link, confirms wait behind each answer.
const lateFetchMax = 16 << 10

// fetched takes a responseFrame, of which b is the rest. b is a slice of in.
func (r *Replicas) fetched(from mirror.NodeID, b []byte, in *amqp.Buffer) (err error) {
	c := amqp.Cursor{Rest: b}
	number, x := c.Uvarint(), fetchResponse{node: from, first: c.Uvarint(), last: c.Uvarint()}
	if c.Bad {
		return errEntries
	}
	buf := amqp.TightBuffer(len(c.Rest)) // a cache may keep the entries, and must not pin the link's buffer
	defer buf.Release(1)
	for _, a := range in.Attachments() {
		buf.Attach(a, in) // a frame with attachments has a buffer of its own
	}
	x.list, err = parseEntries(nil, append(buf.Bytes()[:0], c.Rest...), buf.Attachments(), 0, mirror.Index(x.last))
	if err != nil {
		return err
	}
	for i := range x.list {
		buf.Retain(1)
		x.list[i].Memory = buf
	}
	r.fetches.answer(number, x)
	return nil
}
