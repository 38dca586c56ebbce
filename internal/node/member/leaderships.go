package member

import (
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

type group = mirror.GroupID

// leaderships tell each queue which node leads it. They implement replica.Host, and consensus.Queues on behalf of the
// replicas.
type leaderships struct {
	m      *Member
	shards [leadershipShards]leaderShard

	awaiting atomic.Int64 // planned moves that wait for clients
	hurried  atomic.Bool  // the node stops, so planned moves wait no longer
}

// leadershipShards is the number of shards of the queues, each with its own lock: thousands of queues may change their
// leader at the same moment.
const leadershipShards = 64

type leaderShard struct {
	mu    sync.Mutex             // held while a queue is notified of its leader, so that the newest notice comes last
	led   map[group]*queue.Queue // a queue stays reachable here after its definition is deleted
	moves map[group]*plannedMove
}

// of returns the shard that a queue belongs to.
func (l *leaderships) of(q group) *leaderShard { return &l.shards[q%leadershipShards] }

// Decided implements consensus.Queues.
func (l *leaderships) Decided(index uint64, changes []mirror.Change, all bool) {
	<-l.m.opened
	if l.m.Group == nil {
		return // the node stops
	}
	if all {
		l.m.updateNodes()
	}
	for _, c := range changes {
		if one := l.m.broker.QueueNumbered(c.Group); one != nil {
			l.m.hub.Add(uint64(c.Group), one.Queue)
			if one.IsStream() {
				if copies, fresh := l.m.Replicas.Copies(c.Group); fresh {
					one.AsStream().UseCopies(copies)
				}
			}
		} else {
			l.m.hub.Remove(uint64(c.Group))
		}
	}
	l.m.Replicas.Decided(index, changes, all)
	for _, c := range changes {
		if c.Decision != nil {
			l.follow(c.Group)
		}
	}
}

// LogInfo implements consensus.Queues.
func (l *leaderships) LogInfo(q group) (mirror.LogInfo, bool) { return l.m.Replicas.LogInfo(q) }

// HandOver implements consensus.Queues.
func (l *leaderships) HandOver(q group, to mirror.NodeID, must bool) bool {
	if one := l.m.broker.QueueNumbered(q); !must && one != nil && InUse(one) {
		return false
	}
	l.move(q, to, must)
	return true
}

// InUse reports whether a move of the leader would disturb clients: unacknowledged messages are redelivered, and
// publishers of the stream protocol reconnect, which takes the official clients many seconds. A conversion would fail.
// A session would be taken away from the node of its client.
func InUse(q *broker.Queue) bool {
	st := q.StatsSnapshot()
	return st.Unacked > 0 || st.SessionHere || q.Publishers.Load() > 0 || q.IsConverting() || q.InUse()
}

// follow points a queue that is not led here to its leader.
func (l *leaderships) follow(q group) {
	p := l.of(q)
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, here := p.led[q]; here {
		return // until StepDown
	}
	var leader mirror.NodeID
	if d := l.m.Group.Decision(q); d != nil {
		leader = d.Leader.Node
	}
	id := cluster.ID{}
	if leader != l.m.Self() { // otherwise Lead will be called
		id = l.m.nodes.id(leader)
	}
	l.m.hub.Follow(uint64(q), id, l.m.nodes.name(leader))
}

// Lead implements replica.Host.
func (l *leaderships) Lead(q group, st queue.Storage) {
	p := l.of(q)
	p.mu.Lock()
	defer p.mu.Unlock()
	if one := l.m.broker.QueueNumbered(q); one != nil {
		container.Put(&p.led, q, one.Queue)
		one.Lead(st)
		l.m.opt.Changed() // it may have links to run
	}
}

// StepDown implements replica.Host.
func (l *leaderships) StepDown(q group) {
	p := l.of(q)
	p.mu.Lock()
	one, here := p.led[q]
	delete(p.led, q)
	p.mu.Unlock()
	if here {
		l.m.opt.Changed()
		one.Follow(nil)
		l.follow(q)
	}
}

// here reports whether this node leads a queue.
func (l *leaderships) here(q group) bool {
	p := l.of(q)
	p.mu.Lock()
	defer p.mu.Unlock()
	_, here := p.led[q]
	return here
}

// Pause implements replica.Host.
func (l *leaderships) Pause(q group, on bool) {
	p := l.of(q)
	p.mu.Lock()
	one, here := p.led[q]
	if on {
		p.notePause(q)
	}
	p.mu.Unlock()
	switch {
	case !here:
	case on:
		one.Hold()
	default:
		one.Wake()
	}
}

// FlushConfirms implements replica.Host.
func (l *leaderships) FlushConfirms(q group) {
	p := l.of(q)
	p.mu.Lock()
	one, here := p.led[q]
	p.mu.Unlock()
	if here {
		one.FlushConfirms()
	}
}

// Leads reports whether this node leads the queue with a number.
func (m *Member) Leads(q uint64) bool { return m.queues.here(group(q)) }
