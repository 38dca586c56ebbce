package mgmt

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/stats"
)

func (r *request) channels() error {
	var all []broker.ChannelInfo
	for _, c := range r.clients() {
		all = append(all, c.Channels()...)
	}
	return r.listChannels(all)
}

func (r *request) connectionChannels() error {
	c, err := r.client()
	if err != nil {
		return err
	}
	return r.listChannels(c.Channels())
}

func (r *request) listChannels(all []broker.ChannelInfo) error {
	return merged(r, view.Source[broker.ChannelInfo]{
		Items: all,
		Name:  func(c broker.ChannelInfo) string { return c.Name() },
		Put:   func(e *view.Encoder, c broker.ChannelInfo) { r.putChannel(e, &c) },
	})
}

func (r *request) oneChannel() error {
	for _, c := range r.srv.opt.Broker.Clients() {
		for _, ch := range c.Channels() {
			if ch.Name() != r.arg("channel") {
				continue
			}
			if !r.others() && c.User() != r.user.UserName {
				return errNotTheirs
			}
			return r.object(func(e *view.Encoder) {
				r.putChannel(e, &ch)
				r.putConsumers(e, ch.Consumers)
				putNone(e, "deliveries", "publishes")
			})
		}
	}
	return errNotFound
}

// idleFormat is RabbitMQ's format for the time of the last activity.
const idleFormat = "2006-01-02T15:04:05.000-07:00"

// putIdle writes the time of the last activity of an idle object, and nothing for one in use.
func putIdle(e *view.Encoder, l *stats.Snapshot) {
	if t := l.Since(); !t.IsZero() && l.Change == (stats.Values{}) {
		e.String("idle_since", t.UTC().Format(idleFormat))
	}
}

func (r *request) putChannel(e *view.Encoder, c *broker.ChannelInfo) {
	e.Int("acks_uncommitted", int64(c.UncommittedAcks))
	e.Bool("confirm", c.Confirm)
	if e.Object("connection_details") {
		e.String("name", c.Connection)
		e.String("peer_host", c.PeerHost)
		e.Int("peer_port", int64(c.PeerPort))
		e.End()
	}
	e.Int("consumer_count", int64(len(c.Consumers)))
	e.Int("global_prefetch_count", int64(c.GlobalPrefetch))
	putIdle(e, &c.Statistics)
	r.putMessageStats(e, &c.Statistics, publishes, deliveries)
	e.Int("messages_unacknowledged", int64(c.Unacked))
	e.Int("messages_uncommitted", int64(c.UncommittedMessages))
	e.Int("messages_unconfirmed", int64(c.Unconfirmed))
	e.String("name", c.Name())
	e.String("node", r.srv.opt.Node)
	e.Int("number", int64(c.Number))
	e.Int("pending_raft_commands", 0)
	e.Int("prefetch_count", int64(c.Prefetch))
	e.String("state", c.State)
	e.Bool("transactional", c.Transactional)
	e.String("user", c.User)
	e.String("user_who_performed_action", c.User)
	e.String("vhost", c.VHost)
}

func (r *request) consumers() error {
	all := []broker.ConsumerInfo{}
	for _, c := range r.clients() {
		all = append(all, broker.ConsumersOf(c)...)
	}
	return merged(r, view.Source[broker.ConsumerInfo]{Items: all, Put: r.putConsumer})
}

// consumersOf returns the consumers of a queue.
func (r *request) consumersOf(q *broker.Queue) (out []broker.ConsumerInfo) {
	cfg := q.Config()
	if q.Look().Consumers == 0 && !q.IsStream() { // a stream counts those that wait only on the serving node
		return nil
	}
	for _, c := range r.srv.opt.Broker.Clients() {
		if c.VHost() != cfg.VHost {
			continue
		}
		for _, cons := range broker.ConsumersOf(c) {
			if cons.Queue == cfg.Name {
				out = append(out, cons)
			}
		}
	}
	return out
}

// putConsumers writes this node's consumers, and those already written by other nodes.
func (r *request) putConsumers(e *view.Encoder, all []broker.ConsumerInfo, far ...any) {
	if !e.Array("consumer_details") {
		return
	}
	for _, c := range all {
		e.Object("")
		r.putConsumer(e, c)
		e.End()
	}
	for _, c := range far {
		e.Value("", c)
	}
	e.End()
}

func (r *request) putConsumer(e *view.Encoder, c broker.ConsumerInfo) {
	e.Table("arguments", c.Arguments)
	e.Bool("ack_required", c.AckRequired)
	// A quirk of RabbitMQ's: an AMQP consumer of a stream is never active, though its activity_status is "up".
	e.Bool("active", c.Active && (!c.Stream || c.Channel == 0))
	e.String("activity_status", activityStatus(&c))
	if e.Object("channel_details") {
		e.String("connection_name", c.Connection)
		if c.Channel == 0 {
			e.String("name", "")
		} else {
			e.String("name", c.ChannelName())
		}
		e.String("node", r.srv.opt.Node)
		e.Int("number", int64(c.Channel))
		e.String("peer_host", c.PeerHost)
		e.Int("peer_port", int64(c.PeerPort))
		e.String("user", c.User)
		e.End()
	}
	e.String("consumer_tag", c.Tag)
	if c.Timeout > 0 {
		e.Int("consumer_timeout", c.Timeout.Milliseconds())
	} else {
		e.Null("consumer_timeout")
	}
	e.Bool("exclusive", c.Exclusive)
	if c.Stream { // Warren's own
		if c.Single && e.Object("group") {
			e.Int("joined_at", c.Group.Joined.UnixMicro())
			e.String("name", c.Group.Name)
			e.Int("partition_index", int64(c.Group.Partition))
			e.End()
		}
		e.Int("offset", int64(c.Position.Offset))
		e.Int("offset_lag", int64(c.Position.Lag))
	}
	e.Int("prefetch_count", int64(c.Prefetch))
	putQueueName(e, c.VHost, c.Queue)
}

func activityStatus(c *broker.ConsumerInfo) string {
	switch {
	case !c.Active:
		return "waiting"
	case c.Single:
		return "single_active"
	}
	return "up"
}

func putQueueName(e *view.Encoder, vhost, name string) {
	if e.Object("queue") {
		e.String("name", name)
		e.String("vhost", vhost)
		e.End()
	}
}
