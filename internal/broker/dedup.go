package broker

import (
	"cmp"
	"math/rand/v2"

	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// identifyProducer lets queues know whose sequence number m has. A link has one login for the messages of many users.
// The sequence numbers in these messages must be ignored, because two messages with the same number may come from
// different users.
func (s *Sender) identifyProducer(m *amqp.Message) {
	if s.Forwards {
		return
	}
	if s.userID == (amqp.UserID{}) {
		s.userID = amqp.NewUserID(s.access.User.UserName)
	}
	m.SetUser(s.userID)
}

// warnOfCacheArgs warns of a deduplicating queue with the arguments of an exchange. The user may expect a window, which
// these arguments defined in earlier versions.
func (v *VHost) warnOfCacheArgs(cfg *queue.Config, rule queue.Deduplication) {
	if !rule.Queued {
		return
	}
	if size, ttl := exchange.CacheArgs(cfg.Args); size > 0 || ttl > 0 {
		v.broker.opt.Log.Warn("x-cache-size and x-cache-ttl have no effect on a queue: an id ends with its message",
			"queue", cfg.Name, "vhost", v.Name, "for_a_window", args.WindowSize+" or "+args.WindowTTL)
	}
}

var deduplicationIDs = &SystemQueueType{
	LogKind: catalog.KindIDs, Purpose: "ids",
	Open: func(s *SystemQueue) queue.EngineFactory {
		return dedupOwner{s.systemOwner}.engine(&s.spec, s.Queue.number)
	},
}

// dedupOwner is the owner of the queue of an x-message-deduplication exchange.
type dedupOwner struct{ systemOwner }

// engine returns the engine of that queue. number is the queue's number; 0 for a transient queue that exists on this
// node only.
func (o dedupOwner) engine(s *exchange.Spec, number uint64) queue.EngineFactory {
	var applied *vhostConfig // owned by the queue's runner, like rule
	var rule queue.Deduplication
	current := func() queue.Deduplication {
		if r := o.vhost.config.Load(); r != applied {
			keys := o.vhost.EffectiveExchange(o.exchange).Definition
			size, _ := keys["x-cache-size"].(int64)
			ttl, _ := keys["x-cache-ttl"].(int64)
			ownSize, ownTTL := exchange.CacheArgs(s.Args)
			applied, rule = r, args.Window(cmp.Or(size, ownSize), cmp.Or(ttl, ownTTL))
		}
		return rule
	}
	// The number alone is not enough: a restored queue remembers scopes of another broker.
	scope := xxh3.HashString(s.Name)>>2 + cmp.Or(number, rand.Uint64()>>2)
	return system.Deduplicate(o, current, scope)
}

// Route implements system.Router. Further deduplicating exchanges on the route do not check the message again: in a
// cycle the message would wait for itself.
func (o dedupOwner) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	msg := storedMsg(m)
	return o.route(o.exchange, m, &msg, list)
}

// Deduplicated returns how many ids an x-message-deduplication exchange remembers on this node, and how many duplicates
// the exchange has dropped on this node. The counts of all nodes add up. ok is false for exchanges of other types.
func (v *VHost) Deduplicated(name string) (ids int, duplicates uint64, ok bool) {
	x, _ := v.Table().Exchange(name)
	if x == nil || x.Type != exchange.DeduplicationType {
		return 0, 0, false
	}
	st := systemQueueOf(x).StatsSnapshot()
	return st.IDs, st.Counters.Duplicates, true
}
