package broker

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// This file is for protocols whose messages no queue may get twice. Such a message is published directly, or through a
// system queue with a system.Relay, which routes the message again.

// IsTransactional reports whether p, which is routed, is a prepared message or a decision.
func (p *Publishing) IsTransactional() bool { return p.part.isTransactional() }

// CheckRelay returns the client's error if a system queue could not store or route p, which is routed.
func (p *Publishing) CheckRelay() error { return checkRoutedLater(p.Message, p.keys) }

// Await publishes the borrowed message m to a system queue at once, and reports whether the queue has confirmed it.
func (s *Sender) Await(to *SystemQueue, m *amqp.Message) bool {
	ctx, cancel := s.vhost.broker.UntilClosed(s.Stop)
	defer cancel()
	batch := dispatch.New(1)
	batch.Add(to.Queue.Queue, 0, queue.PublishNeeded(m, batch, 0))
	return !batch.Run(ctx)[0].Failed()
}

// UntilClosed is like untilFailPending, but the context also ends when stop is closed. stop may be nil.
func (b *Broker) UntilClosed(stop <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(b.untilFailPending())
	go func() { // ends with cancel
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// TakeRoom reports whether all queues of p have room for it, and counts p against that room. A queue with a limit that
// refuses publishes is asked once between two flushes, and its answer may have to come from another node.
func (s *Sender) TakeRoom(p *Publishing) bool {
	m, queues := p.Message, p.Queues
	for _, target := range queues {
		q := QueueOf(target).PartFor(m, 0)
		room, known := s.room[q]
		if !known {
			room = q.room()
			container.Put(&s.room, q, room)
		}
		if room.messages < 1 || room.bytes < int64(m.Size) {
			return false
		}
	}
	for _, target := range queues {
		q := QueueOf(target).PartFor(m, 0)
		s.room[q] = share{s.room[q].messages - 1, s.room[q].bytes - int64(m.Size)}
	}
	return true
}

// room returns what q can take before it refuses publishes. A queue without a leader has no room, if it has a limit.
func (q *Queue) room() share {
	room := share{math.MaxInt64, math.MaxInt64}
	set, limited := q.RefusingLimits()
	if !limited {
		return room
	}
	st, _, err := q.LeaderStats()
	if err != nil {
		return share{}
	}
	if set.MaxLength >= 0 {
		room.messages = set.MaxLength - int64(st.Ready)
	}
	if set.MaxBytes >= 0 {
		room.bytes = set.MaxBytes - st.ReadyBytes
	}
	return room
}

// PublishDirectly is Publish for a message that no queue may get twice, although the queue's leader changes. If that
// cannot be guaranteed, p.From gets a refusal instead. The cluster version must include versions.MQTT.
func (s *Sender) PublishDirectly(p *Publishing) (routed bool, err error) {
	if err := s.Route(p); err != nil {
		return false, err
	}
	if b := s.vhost.broker; b.standalone == nil && !p.part.isTransactional() && slices.ContainsFunc(p.Queues, mayMove) {
		p.Message = system.NewDirect(p.Message, uint64(b.opt.Cluster.Self()), clock.Millis())
		s.made = append(s.made, p.Message)
	}
	return s.Send(p), nil
}

// mayMove reports whether q may get another leader that needs a key to recognise a repeated publish.
func mayMove(q *exchange.Queue) bool { return !q.Stream && !QueueOf(q).Config().Exclusive }

// PartFor is like PartitionFor, but returns the partition as a Queue.
func (q *Queue) PartFor(m *amqp.Message, publisher uint32) *Queue {
	return cmp.Or(q.partWith(q.PartitionFor(m, publisher)), q)
}

// RefusingLimits returns the settings of q, and reports whether they have a length limit that refuses publishes.
func (q *Queue) RefusingLimits() (set queue.Settings, limited bool) {
	if q.IsSystem() || q.IsStream() {
		return set, false
	}
	set = q.Resolved().Settings()
	return set, set.Overflow != queue.DropHead && (set.MaxLength >= 0 || set.MaxBytes >= 0)
}

type share struct{ messages, bytes int64 }

// SoleQueue returns the queue or partition for p, which is routed, if p has one queue and no keys of CC or BCC.
func (s *Sender) SoleQueue(p *Publishing) (whole, part *Queue) {
	if len(p.Queues) != 1 || p.keys != nil {
		return nil, nil
	}
	whole = QueueOf(p.Queues[0])
	return whole, whole.PartFor(p.Message, s.number)
}
