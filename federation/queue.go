package federation

import (
	"context"
	"errors"
	"fmt"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/selector"
)

// A queueConfig is the configuration of a queue link.
type queueConfig struct {
	VHost, Name         string
	Durable, AutoDelete bool
	Args                amqp.Table
	Policy              string
	Up                  upstream
}

func (c *queueConfig) origin() (string, *upstream) { return c.VHost, &c.Up }

func (c *queueConfig) identity() amqp.Table {
	return amqp.Table{
		{Name: "queue", Value: c.Name},
		{Name: "upstream_queue", Value: c.Up.Queue},
		{Name: "consumer_tag", Value: c.Up.ConsumerTag},
		{Name: "type", Value: "queue"},
		{Name: "vhost", Value: c.VHost},
		{Name: "upstream", Value: c.Up.Name},
	}
}

// A queueLink takes messages from a queue at an upstream while the queue here is empty and has idle consumers.
type queueLink struct {
	queueConfig
	broker  *broker.Broker
	dial    link.Dialer
	pollNow chan struct{} // capacity 1: wakes wait after pollAfter messages, to check whether the consumers have enough
}

func (f *Federation) queueJob(v *broker.VHost, q *broker.Queue, u upstream, policy string) link.Job {
	cfg := q.Config()
	c := queueConfig{
		VHost: v.Name, Name: cfg.Name, Durable: cfg.Durable, AutoDelete: cfg.AutoDelete, Args: cfg.Args,
		Policy: policy, Up: u,
	}
	l := &queueLink{queueConfig: c, broker: f.opt.Broker, dial: f.opt.Dial.For(u.Author),
		pollNow: make(chan struct{}, 1)}
	return link.Job{
		Key: key(v.Name, "queue", cfg.Name, u.Name, u.Queue), Config: &c, Delay: u.Delay, EveryNode: true, Run: l.run,
		Budget:  &v.Links,
		LogName: fmt.Sprintf("queue '%s' in vhost '%s' from upstream '%s'", cfg.Name, v.Name, u.Name),
	}
}

func (q *queueLink) run(ctx context.Context, l *link.Link) error {
	name := connectionName(q.Up.Name, q.Policy)
	remote, err := q.dial.Open(ctx, q.Up.URIs, q.VHost, name)
	if err != nil {
		return link.At(atUpstream, err)
	}
	defer remote.Close()
	if !remote.Can("consumer_priorities") {
		return link.At(atUpstream, errors.New("it has no consumer priorities"))
	}
	args, err := q.consumerArgs(remote)
	if err != nil {
		return link.At(atUpstream, err)
	}
	openHere := func(ctx context.Context) (*link.Conn, error) { return q.dial.OpenLocal(ctx, q.VHost, name) }
	local, err := openHere(ctx)
	if err != nil {
		return link.At(here, err)
	}
	defer local.Close()
	if q.Up.Queue == q.Name {
		if err := link.Distinct(remote, local, "the upstream is this queue itself"); err != nil {
			return err
		}
	}
	exists := link.QueueExists(q.Up.Queue)
	declare := &amqp.QueueDeclare{
		Queue: q.Up.Queue, Durable: q.Durable, AutoDelete: q.AutoDelete, NoWait: true, Arguments: q.Args,
	}
	err = remote.Ensure(exists, remote.Declare(declare, exists))
	if err != nil {
		return link.At(atUpstream, err)
	}
	pump := link.Pump{Ack: q.Up.Ack, Link: l, Moved: &l.Moved, Transform: q.transform(remote),
		FromConn: &remote.Peer, Queue: q.Up.Queue}
	from, to, err := openChannels(remote, local, openHere)
	pump.From, pump.To = from, to
	if err != nil {
		return err
	}
	defer pump.To.Close()
	ctx, cancel := link.Until(ctx, atUpstream, from)
	defer cancel(nil)
	if err := pump.Start(ctx, q.Up.Prefetch); err != nil {
		return err
	}
	l.Up(&remote.Peer, pump.To.Peer())
	for {
		if err := q.wait(ctx, false); err != nil {
			return err
		}
		if pump.To.Channel.IsClosed() { // while idle: begin anew, before there are deliveries to keep
			return link.At(here, errors.New("the connection was closed"))
		}
		if err := q.pull(ctx, &pump, from, args); err != nil {
			return err
		}
	}
}

// consumerArgs returns the arguments of the link's consumer, or an error if the upstream would ignore its selector.
func (q *queueLink) consumerArgs(remote *link.Conn) (client.Table, error) {
	args := client.Table{"x-priority": int64(-1)}
	sel, err := selector.Parse(q.Up.Selector)
	if sel == nil {
		return args, err
	}
	args[link.SelectorArg] = sel.String()
	return args, remote.CheckSelects()
}

// pull moves messages until the consumers here are busy.
func (q *queueLink) pull(ctx context.Context, pump *link.Pump, from *client.Channel, args client.Table) error {
	in, err := from.Consume(q.Up.Queue, q.Up.ConsumerTag, false, false, false, false, args)
	if err != nil {
		return link.At(atUpstream, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	paused := make(chan bool, 1)
	go func() { // ends when the consumers are busy, or with ctx
		enough := q.wait(ctx, true) == nil
		if enough {
			from.Cancel(q.Up.ConsumerTag, false) // closes in after the messages that have arrived
		}
		paused <- enough
	}()
	err = pump.Run(ctx, in)
	cancel()
	if <-paused && errors.Is(err, link.ErrNoConsumer) {
		return nil
	}
	return err
}

// A queue link polls the queue here. The interval grows from pollMin to pollMax while nothing happens.
const (
	pollMin   = 20 * time.Millisecond
	pollMax   = 500 * time.Millisecond
	pollAfter = 100 // number of messages after which it polls at once
)

// wait returns when a consumer here is idle and the queue is empty. When pulling it returns when there are no consumers
// any more, or when the queue holds more than half a prefetch of messages: a few of them may just be on their way to a
// consumer.
func (q *queueLink) wait(ctx context.Context, pulling bool) error {
	for pause := pollMin; ; pause = min(pause*5/4, pollMax) {
		v, err := q.broker.VHost(q.VHost)
		if err != nil {
			return err
		}
		local, err := v.Queue(q.Name, nil)
		if err != nil {
			return err
		}
		st := local.StatsSnapshot()
		if pulling && (!st.Local || st.Ready > max(q.Up.Prefetch/2, 1)) || !pulling && st.LocalOpen && st.Ready == 0 {
			return nil
		}
		select {
		case <-time.After(pause):
		case <-q.pollNow:
			pause = pollMin
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Headers that record where a message was first published.
const (
	originalExchange = "x-original-exchange"
	originalKey      = "x-original-routing-key"
	originalCC       = "x-original-cc"
)

// transform returns the function that prepares a message for the queue here. Unlike exchange links, queue links have no
// limit of hops: a message goes where consumers are.
func (q *queueLink) transform(remote *link.Conn) func(*client.Delivery, *link.Message) bool {
	n := 0
	return func(d *client.Delivery, m *link.Message) bool {
		n++
		if n%pollAfter == 0 {
			pulse.Signal(q.pollNow)
		}
		if m.Headers == nil {
			m.Headers = make(client.Table, 3)
		}
		been, again := m.Headers[exchange.ReceivedFrom].([]any)
		if !again {
			m.Headers[originalExchange], m.Headers[originalKey] = d.Exchange, d.RoutingKey
		} else if d.Headers[amqp.DeduplicationHeader] != nil || d.Headers[amqp.SequenceHeader] != nil {
			m.Headers[amqp.SkipHeader] = true // it may be on its way back to a queue that knows its id
		}
		visits := int64(1)
		proxy := []any{nil}
		for _, stop := range been { // one entry per queue, which counts the visits
			t, _ := stop.(client.Table)
			if t["uri"] == any(remote.URI.Safe) && t["queue"] == any(q.Up.Queue) {
				n, _ := t["visit-count"].(int64)
				visits += n
				continue
			}
			proxy = append(proxy, stop)
		}
		proxy[0] = client.Table{
			"uri": remote.URI.Safe, "queue": q.Up.Queue, "redelivered": d.Redelivered, "visit-count": visits,
		}
		m.Headers[exchange.ReceivedFrom] = proxy
		if cc, ok := m.Headers["CC"]; ok {
			m.Headers[originalCC] = cc
			delete(m.Headers, "CC")
		}
		if !q.Up.TrustUser {
			m.UserId = ""
		}
		m.Key, m.Mandatory = q.Name, true
		return true
	}
}
