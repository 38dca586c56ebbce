package replica

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A poison is a message that no consumer can process, in a queue with a delivery limit.
type poison struct {
	*deep
	fault func(*poison, *poisonTaker) // effect of a delivery

	mu     sync.Mutex // guards the fields below
	counts int
	died   []queue.Reason
}

// A poisoned is the Host of one process.
type poisoned struct {
	*testHost
	p *poison
}

// Lead implements Host.
func (h *poisoned) Lead(_ mirror.GroupID, st queue.Storage) {
	set := queue.NoSettings()
	set.DeliveryLimit, set.DeadLetter = 2, true
	q := queue.New(queue.Config{Name: "q", Durable: true}, set, h, queue.DefaultInboxMax, st)
	q.Start()
	h.c.mu.Lock()
	h.c.queue.serving[h.testHost] = q
	h.c.mu.Unlock()
	go q.Consume(&queue.Consumer{Session: &poisonTaker{taker{at: q}, h.p}, Tag: "c", Prefetch: 1},
		func() {}) // may have to wait
}

// DeadLetter implements queue.Owner.
func (h *poisoned) DeadLetter(_ *queue.Queue, d *queue.Dropped) {
	h.p.mu.Lock()
	h.p.died = append(h.p.died, d.Reason)
	h.p.mu.Unlock()
	d.Arrived(true)
}

// A poisonTaker is a client that has the message.
type poisonTaker struct {
	taker
	p *poison
}

// leave ends the client.
func (t *poisonTaker) leave() { t.at.Leave(t) }

// Deliver implements queue.Session.
func (t *poisonTaker) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	t.p.mu.Lock()
	t.p.counts += len(batch)
	enough := t.p.counts > 5 // than that it is tried for ever
	t.p.mu.Unlock()
	if !enough {
		go t.p.fault(t.p, t)
	}
}

// A message that no consumer can process is tried as often as its queue allows, though another node leads the queue
// each time.
func TestDeliveryLimitAcrossLeaders(t *testing.T) {
	for _, tt := range []struct {
		name  string
		fault func(*poison, *poisonTaker)
	}{
		{"it ends the node", func(p *poison, _ *poisonTaker) {
			n := p.leader()
			time.Sleep(time.Second) // the others know, and the disks
			n.stop(false)
			n.start()
		}},
		{"it ends the client, and the queue moves", func(p *poison, t *poisonTaker) {
			t.leave()
			time.Sleep(time.Second) // the others know
			p.move(0)
		}},
		{"it ends the client, and a mirror that was away leads next", func(p *poison, t *poisonTaker) {
			lead := p.leader()
			other := p.nodes[lead.id%3]
			other.stop(false)
			t.leave()
			other.start()
			time.Sleep(time.Second)
			p.move(other.id)
		}},
		{"it ends the client, and all nodes restart", func(p *poison, t *poisonTaker) {
			t.leave()
			time.Sleep(time.Minute) // the disks know
			lead := p.leader()
			for _, n := range p.nodes {
				if n != lead {
					n.stop(false)
				}
			}
			lead.stop(false) // last, so that no node takes over
			p.startAll()
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &poison{deep: &deep{crowd: newCrowd(t, 1, mirror.Disk, mirror.Disk, mirror.Disk)}, fault: tt.fault}
				p.testQueue = p.queue
				p.host = func(n *node) Host { return &poisoned{&testHost{p.crowd, n}, p} }
				p.begin()
				go p.relink()
				p.create(1, &mirror.Policy{Mode: mirror.All}, 1)
				p.leader()
				p.put(1)
				p.until("the message is dead", func() bool {
					p.mu.Lock()
					defer p.mu.Unlock()
					return len(p.died) > 0 || p.counts > 5
				})
				p.leader()
				time.Sleep(time.Minute)
				p.mu.Lock()
				if p.counts != 3 || len(p.died) != 1 || p.died[0] != queue.DeliveryLimits {
					t.Errorf("it was tried %d times, and died of %v, want 3 and a delivery limit", p.counts, p.died)
				}
				p.mu.Unlock()
				p.end(true)
				time.Sleep(time.Second)
			})
		})
	}
}
