package replica

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/remote"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// A proxyHost is the Host of a process that has each stream all the time, and forwards to its leader. It wires
// a remote.Hub as package node does.
type proxyHost struct {
	// immutable after open
	*simHost
	p       *process
	hub     *remote.Hub
	streams map[mirror.GroupID]*simStream
	queues  map[mirror.GroupID]*queue.Queue
	fill    func(*proxyHost) // adds other queues; may be nil

	// turns are the locks of the streams' leads. They are channels because their holders wait, and synctest
	// does not advance the time while a goroutine waits for a mutex.
	turns map[mirror.GroupID]chan *lead
	down  map[mirror.NodeID]bool // nodes that the hub was told are gone; owned by decided
}

// lead is a proxyHost's knowledge of a stream's leader.
type lead struct {
	node   mirror.NodeID // by the last decision
	serves bool
}

func idOf(n mirror.NodeID) cluster.ID { return cluster.ID{byte(n)} }

// open makes the process's streams.
func (f *proxyHost) open(p *process) {
	f.p, f.hub = p, remote.New(remote.Options{Net: noteSender{p}, Log: slog.New(slog.DiscardHandler)})
	f.queues, f.turns = map[mirror.GroupID]*queue.Queue{}, map[mirror.GroupID]chan *lead{}
	f.down = map[mirror.NodeID]bool{}
	for id, s := range f.streams {
		cfg := queue.Config{Name: fmt.Sprint(id), Durable: true, Type: queue.Stream}
		owner := &streamOwner{f.simHost, s, p}
		f.queues[id] = queue.NewProxyWithEngine(stream.Engine(owner), cfg, s.set, owner, queue.DefaultInboxMax)
	}
	if f.fill != nil {
		f.fill(f)
	}
	for id := range f.queues {
		f.turns[id] = make(chan *lead, 1)
		f.turns[id] <- new(lead)
	}
}

// decided applies decisions, and starts the clients of new streams.
func (f *proxyHost) decided(index uint64, changes []mirror.Change, all bool) {
	for _, c := range changes {
		q := f.queues[c.Group]
		f.hub.Add(uint64(c.Group), q)
		if q.Config().Type != queue.Stream {
			continue
		}
		if copies, fresh := f.p.r.Copies(c.Group); fresh {
			stream.Of(q).UseCopies(copies)
			s := f.streams[c.Group]
			if s == nil { // fill has made it
				continue
			}
			if f.p.torn && !c.Decision.Shared {
				s.allowGaps()
			}
			defer s.use(f.p, q)
		}
	}
	f.p.r.Decided(index, changes, all)
	for _, c := range changes {
		f.change(c.Group, func(l *lead) { l.node = c.Decision.Leader.Node })
	}
	for _, n := range f.c.nodes {
		f.c.world.mu.Lock()
		known, _ := f.c.table.Node(n.id)
		f.c.world.mu.Unlock()
		if !known.Up && !f.down[n.id] {
			f.hub.Gone(idOf(n.id))
		}
		f.down[n.id] = !known.Up
	}
}

// change calls do with the stream's turn, and then points a stream that is not led here to its leader.
func (f *proxyHost) change(id mirror.GroupID, do func(*lead)) {
	l := <-f.turns[id]
	defer func() { f.turns[id] <- l }()
	do(l)
	switch {
	case l.serves:
	case l.node == f.n.id:
		f.hub.Follow(uint64(id), cluster.ID{}, "")
	default:
		f.hub.Follow(uint64(id), idOf(l.node), fmt.Sprint(l.node))
	}
}

// Lead implements Host, like the next three.
func (f *proxyHost) Lead(id mirror.GroupID, st queue.Storage) {
	f.c.logf("node %d serves stream %d", f.n.id, id)
	f.c.mu.Lock()
	f.c.counts.elections++
	f.c.mu.Unlock()
	f.change(id, func(l *lead) {
		l.serves = true
		f.queues[id].Lead(st)
	})
}

func (f *proxyHost) StepDown(id mirror.GroupID) {
	f.c.logf("node %d does not lead stream %d any more", f.n.id, id)
	f.queues[id].Follow(nil)
	f.change(id, func(l *lead) { l.serves = false })
}

func (f *proxyHost) Pause(id mirror.GroupID, on bool) {
	if on {
		f.queues[id].Hold()
	} else {
		f.queues[id].Wake()
	}
}

func (f *proxyHost) FlushConfirms(id mirror.GroupID) { f.queues[id].FlushConfirms() }

// stop ends the streams with the process.
func (f *proxyHost) stop() {
	for _, q := range f.queues {
		q.Stop()
	}
}

// received passes an item of a wire to the hub.
func (f *proxyHost) received(from mirror.NodeID, it *item) {
	who := cluster.Identity{Node: idOf(from), Start: it.linked.Boot}
	switch {
	case it.linked.Node != 0:
		f.hub.Linked(who)
	case it.unlinked.Node != 0:
		f.hub.Unlinked(who)
	case it.isRPC:
		body, b := it.frame.Receive()
		f.c.trackMemory(f.p, b)
		f.hub.Received(who.Node, body, b)
		b.Release(1)
	}
}

// noteSender is a process's remote.Net.
type noteSender struct{ p *process }

func (s noteSender) Send(to cluster.ID, _ cluster.Kind, f amqp.NodeFrame) error {
	if sender(s).send(mirror.NodeID(to[0]), f, true) != nil {
		return cluster.ErrNoLink
	}
	return nil
}

func (noteSender) Room(cluster.ID, cluster.Kind) <-chan struct{} { return closed }

// pause waits for 1 to most milliseconds, and reports whether the process still runs.
func (p *process) pause(most int) bool {
	time.Sleep(time.Duration(1+p.n.w.intn(most)) * time.Millisecond)
	return !p.dead.Load()
}
