package broker

import (
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// Tracking is what queues remember for their clients: stored offsets, publishing ids, and ids for deduplication.

// Tracker returns the identity under which the stream q stores the user's offsets and publishing ids. A user who may
// configure the stream could delete the stream with all its tracking records, and so is trusted with the shared
// records.
func (a Access) Tracker(q *Queue) queue.Tracker {
	shares := args.SharesTracking(q.Effective().Definition) || a.MayConfigure(auth.Queue, q.Config().Name) == nil
	return queue.Tracker{User: stream.TrackingOwner(a.User.UserName), Shares: shares}
}

// nodeResources implements queue.Resources.
type nodeResources struct{ b *Broker }

func (r nodeResources) Blocked() bool   { return r.b.Alarms.Blocked() }
func (r nodeResources) LowOnDisk() bool { return r.Blocked() && r.b.Alarms.Resources().DiskAlarm }

// HasDiskFor implements queue.Resources.
func (r nodeResources) HasDiskFor(bytes int64) bool { return r.b.CheckDiskForCopy(bytes) == nil }

// Allows implements queue.Resources.
func (r nodeResources) Allows(f versions.Feature) bool { return r.b.gate.Allows(f) }

// Options implements queue.Owner.
func (v *VHost) Options() *queue.OwnerOptions { return &v.options }

// Options implements queue.Owner.
func (o systemOwner) Options() *queue.OwnerOptions { return &o.vhost.options }

// A shortageKey groups the shortages of a vhost that share a log line.
type shortageKey struct{ queue, effect, user string }

// logShortage logs that a queue, or the queue of a deduplicating exchange, lacks a tracking entry, or has no room for a
// new entry.
func (v *VHost) logShortage(cfg *queue.Config, s queue.Shortage) {
	key := shortageKey{cfg.Name, s.Effect, s.User}
	if cfg.Type == queue.QoS0 { // one fault of the network makes thousands of devices slow
		key = shortageKey{"", s.Effect, ""}
	}
	skipped, ok := v.shortages.Allow(key)
	if !ok {
		return
	}
	text, attrs := s.Effect, []any{"queue", cfg.Name, "vhost", v.Name}
	if s.Limit != "" {
		text, attrs = "limit reached: "+text, append(attrs, "limit", s.Limit)
	}
	if cfg.Type == queue.Stream && s.Limit != queue.LimitOfDisk {
		attrs = append(attrs, "user", s.User, "name", s.Name)
	}
	v.broker.opt.Log.Warn(text, append(attrs, skipped...)...)
}
