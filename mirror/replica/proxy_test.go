package replica

import (
	"fmt"
	"log/slog"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/remote"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// A proxyHost is the Host of a process that has the stream 1 all the time, and forwards to its leader. It wires
// a remote.Hub as package node does.
type proxyHost struct {
	// immutable after open
	*testHost
	hub    *remote.Hub
	stream *queue.Queue

	// turn is the lock of the lead. It is a channel because its holder waits, and synctest does not advance the time
	// while a goroutine waits for a mutex.
	turn chan *lead
	down map[mirror.NodeID]bool // nodes that the hub was told are gone; owned by decided
}

// lead is a proxyHost's knowledge of the stream's leader.
type lead struct {
	node   mirror.NodeID // by the last decision
	serves bool
}

func idOf(n mirror.NodeID) cluster.ID { return cluster.ID{byte(n)} }

// open makes the process's stream.
func (f *proxyHost) open(p *process) {
	f.hub = remote.New(remote.Options{Net: noteSender{p}, Log: slog.New(slog.DiscardHandler)})
	cfg := queue.Config{Name: "1", Durable: true, Type: queue.Stream}
	f.stream = queue.NewProxyWithEngine(stream.Engine(f), cfg, queue.NoSettings(), f, queue.DefaultInboxMax)
	f.turn, f.down = make(chan *lead, 1), map[mirror.NodeID]bool{}
	f.turn <- new(lead)
}

// decided applies decisions.
func (f *proxyHost) decided(r *Replicas, index uint64, changes []mirror.Change, all bool) {
	for _, c := range changes {
		f.hub.Add(uint64(c.Group), f.stream)
		if copies, fresh := r.Copies(c.Group); fresh {
			stream.Of(f.stream).UseCopies(copies)
		}
	}
	r.Decided(index, changes, all)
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
	l := <-f.turn
	defer func() { f.turn <- l }()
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
	f.change(id, func(l *lead) {
		l.serves = true
		f.stream.Lead(st)
	})
}

func (f *proxyHost) StepDown(id mirror.GroupID) {
	f.stream.Follow(nil)
	f.change(id, func(l *lead) { l.serves = false })
}

func (f *proxyHost) Pause(_ mirror.GroupID, on bool) {
	if on {
		f.stream.Hold()
	} else {
		f.stream.Wake()
	}
}

func (f *proxyHost) FlushConfirms(mirror.GroupID) { f.stream.FlushConfirms() }

// Skipped implements stream.Owner, like the next three.
func (f *proxyHost) Skipped(_ *queue.Queue, from, to uint64) {
	f.c.world.mu.Lock()
	defer f.c.world.mu.Unlock()
	if p := f.n.run; p != nil && p.proxyHost == f && !f.c.damaged.Load() { // a killed process cannot read its disk
		f.c.fail("node %d finds the offsets %d to %d unreadable", f.n.id, from, to)
	}
}

func (*proxyHost) Reused(*queue.Queue, uint64)               {}
func (*proxyHost) IsPartition(string) bool                   { return false }
func (*proxyHost) PartitionIndex(_, _ string) int            { return -1 }
func (*proxyHost) Subscriptions(*queue.Queue) []*queue.Queue { return nil }

// stop ends the stream with the process.
func (f *proxyHost) stop() { f.stream.Stop() }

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

func (f *proxyHost) Options() *queue.OwnerOptions { return &queue.OwnerOptions{Reused: f.Reused} }
