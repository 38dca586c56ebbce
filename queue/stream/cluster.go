package stream

import (
	"encoding/json"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/rpc"
)

// This file implements the part of queue.Clustered by which the nodes' consumers learn of new chunks. A node with
// consumers reports them to the leader, and the leader sends that node the end of the stream after each change.

// consumerCounters is a node's report about its consumers of a stream. The counters are increments. It is sent to the
// leader as JSON.
type consumerCounters struct {
	Consumers                                  int // including Subscriptions
	Subscriptions                              int `json:"Followers,omitempty"`
	Delivered, Acked, Read, Overtaken, Skipped uint64
	DeliveredNoAck                             uint64 // to a ChunkSubscription or a Fetcher
	Examined                                   uint64
}

// addTo adds the counters to those of the queue.
func (c *consumerCounters) addTo(all *queue.Counters) {
	all.Delivered += c.Delivered
	all.DeliveredNoAck += c.DeliveredNoAck
	all.Acked += c.Acked
	all.Examined += c.Examined
	all.DiskReads += c.Read
	all.Overtaken += c.Overtaken
	all.Skipped += c.Skipped
}

// leaderInfo is what this node and another node that leads have told each other.
type leaderInfo struct {
	session       uint64 // RPC session in which the consumers were reported; 0: none
	consumers     int    // number that was reported
	subscriptions int    // likewise
	reportAt      int64  // when the counters are due; 0: they are all zero
	known         uint64 // Stream.last at the first report, until the answer; else 0

	// announced is the leader's last chunk. A node with a copy usually learns of that chunk from the copy a moment
	// later, and can then read the chunk there. So the node acts on the announcement only after tailDelay.
	announced, pending uint64
	pendingAt          int64 // when pending becomes Stream.last; 0: never

	first, next         uint64 // offset of the leader's oldest message, and after the chunk announced
	newest              int64  // see rpc.Newest
	unstable, sinceList uint64 // likewise

	horizon horizon // the latest that a leader or this node's copy has shown
}

// peerInfo is what this leader and a peer have told each other in the present RPC session.
type peerInfo struct {
	consumers  int    // on the peer's node
	subscribed bool   // some of the consumers are subscriptions
	sentLast   uint64 // 1 + the last chunk in an rpc.Tail; 0: none was sent
	sentFirst  uint64 // see rpc.First
}

const (
	tailDelay   = 100  // milliseconds
	reportEvery = 1000 // milliseconds
)

func (st engine) ProducerID() uint64 { return st.producerID }

func (st engine) Interested() bool { return st.readers.n+st.subscriptions() > 0 || st.groups != nil }

func (st engine) FromPeer(p *queue.Peer, n *rpc.Message) {
	switch n.Kind {
	case rpc.Known:
		st.writer.producers.forget(p.ProducerID(), n.Number)
	case rpc.Report:
		st.handleReport(p, n)
	case rpc.Query:
		st.handleQuery(p, n)
	default:
		st.handleMember(p, n)
	}
}

// handleReport handles an rpc.Report.
func (st *Stream) handleReport(p *queue.Peer, n *rpc.Message) {
	var c consumerCounters
	if n.More == nil || json.Unmarshal(n.More.Stats, &c) != nil {
		return
	}
	info := st.peers[p]
	if info == nil || info.consumers == 0 { // new consumers need the end of the stream, even if it is unchanged
		info = new(peerInfo)
		container.Put(&st.peers, p, info)
	}
	info.consumers, info.subscribed = c.Consumers, c.Subscriptions > 0
	c.addTo(st.host.Counters())
}

// FlushPeer sends the ends of the stream to a peer that has consumers, if the ends have changed.
func (st engine) FlushPeer(p *queue.Peer) {
	info := st.peers[p]
	if info == nil {
		return
	}
	// Subscriptions settle all messages before the first one for good. So a stopped stream says nothing: its extent is
	// empty, but its log is not.
	if info.subscribed && !st.host.Closed() {
		if first := st.extent().First; first != info.sentFirst {
			info.sentFirst = first
			p.Send(rpc.Message{Kind: rpc.First, Number: first})
		}
	}
	if info.consumers > 0 && info.sentLast != st.last+1 {
		info.sentLast = st.last + 1
		e := st.extent()
		p.Send(rpc.NewNewest(st.writer.newest.Time, e.Unstable, e.LastChunk-e.LastList))
		p.Send(rpc.NewTail(st.last, st.tail, st.next.Load()))
	}
}

func (st engine) PeerLeft(now int64, p *queue.Peer) {
	delete(st.peers, p)
	if len(st.peers) == 0 {
		st.peers = nil
	}
	st.removeMembers(now, p)
}

// consumers returns the number of consumers on this node and, if this node leads, on all other nodes.
func (st *Stream) consumers() int {
	n := st.readers.n + st.subscriptions()
	for _, p := range st.host.Peers() {
		if info := st.peers[p]; info != nil {
			n += info.consumers
		}
	}
	return n
}

// Readers returns the number of the stream's consumers on this node. If this node leads, others has the numbers of the
// other nodes that have any, by the nodes' names. Readers waits for the current batch.
func (st *Stream) Readers() (here int, others map[string]int) {
	st.host.DoFirst(func(int64) {
		here, others = st.readers.n, map[string]int{}
		for _, p := range st.host.Peers() {
			if info := st.peers[p]; info != nil && info.consumers > 0 {
				others[p.Node()] += info.consumers
			}
		}
	})
	return here, others
}

func (st engine) FromLeader(n *rpc.Message, out *queue.Effects) {
	switch n.Kind {
	case rpc.Elected:
		st.handleElected(n.Consumer, n.Has(rpc.Accepted))
	case rpc.First:
		st.leaderInfo.first = n.Number
	case rpc.Newest:
		c := &st.leaderInfo
		c.newest, c.unstable, c.sinceList = int64(n.Number), n.Amount, uint64(n.Consumer)
	case rpc.Tail:
		st.handleTail(n, out)
	}
}

// handleTail handles an rpc.Tail.
func (st *Stream) handleTail(n *rpc.Message, out *queue.Effects) {
	c := &st.leaderInfo
	last, tail, next := n.Tail()
	local, copied := st.committedHere()
	if last < c.known && local <= last { // with more in the local copy, the sender is a former leader
		st.rewind(last, next, out)
	}
	c.known, c.announced, c.next, st.tail = 0, last, next, tail
	st.learn(horizonOf(new(c.extent())))
	if !copied {
		st.advance(last, next)
	} else {
		st.advance(local, next)
	}
}

// extent returns what the leader has announced.
func (c *leaderInfo) extent() queue.Extent {
	return queue.Extent{
		First: min(c.first, c.next), Next: c.next, Newest: c.newest, LastChunk: c.announced,
		Unstable: min(c.unstable, c.next), LastList: c.announced - min(c.announced, c.sinceList),
	}
}

// learn extends the horizon that counts while another node leads.
func (st *Stream) learn(h horizon) {
	if st.leaderInfo.horizon.extend(h) {
		st.readers.grown()
	}
}

// followTail updates the last chunk while another node leads.
func (st *Stream) followTail(now int64) {
	c := &st.leaderInfo
	local, _ := st.committedHere()
	st.advance(local, 0)
	if c.pendingAt != 0 && clock.Elapsed(now, c.pendingAt, tailDelay) {
		st.advance(c.pending, 0)
		c.pendingAt = 0
	}
	if c.pendingAt == 0 && c.announced > st.last {
		c.pending, c.pendingAt = c.announced, now+tailDelay
	}
}

// report sends the counters to the leader: at once if the number of consumers has changed, else now and then.
func (st *Stream) report(now int64, px *queue.Proxy) {
	c, n := &st.leaderInfo, st.readers.n+st.joining+st.subscriptions()
	if px.Session() == 0 {
		c.reportAt = 0
		return
	}
	if c.session != px.Session() {
		c.session, c.consumers = px.Session(), 0
	}
	if n == c.consumers && st.subscriptions() == c.subscriptions && (c.reportAt == 0 || now < c.reportAt) {
		if c.reportAt == 0 && st.counters != (consumerCounters{}) {
			c.reportAt = now + reportEvery
		}
		return
	}
	if c.consumers == 0 {
		c.known = st.last
	}
	st.counters.Consumers, st.counters.Subscriptions = n, st.subscriptions()
	data, _ := json.Marshal(&st.counters) // cannot fail: only numbers
	px.Send(rpc.Message{Kind: rpc.Report, More: &rpc.More{Stats: data}})
	c.consumers, c.subscriptions, c.reportAt, st.counters = n, st.subscriptions(), 0, consumerCounters{}
}
