package federation

import (
	"context"
	"fmt"
	"sync"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/selector"
)

// An exchangeConfig is the configuration of an exchange link.
type exchangeConfig struct {
	VHost, Name, Type   string
	Durable, AutoDelete bool
	Args                amqp.Table
	Cluster             string   // name of this cluster
	Former              []string // earlier names of this cluster, the latest first
	Policy              string
	Up                  upstream
}

func (c *exchangeConfig) origin() (string, *upstream) { return c.VHost, &c.Up }

func (c *exchangeConfig) identity() amqp.Table {
	return amqp.Table{
		{Name: "exchange", Value: c.Name},
		{Name: "upstream_exchange", Value: c.Up.Exchange},
		{Name: "type", Value: "exchange"},
		{Name: "vhost", Value: c.VHost},
		{Name: "upstream", Value: c.Up.Name},
	}
}

// An exchangeLink brings messages from an exchange at an upstream to an exchange here. It declares these objects at the
// upstream, with RabbitMQ's names:
//
//	upstream exchange
//	  ──(bindings as here)──> internal exchange "<queue> A"
//	  ──> queue "federation: <exchange> -> <cluster>"
//	  ──> the link
//
// The queue is durable and stores messages while the link is down. AMQP cannot list the bindings that exist at the
// upstream. Therefore each start declares a new internal exchange, with the next free letter, and deletes the old one
// when all bindings exist: no message is lost in between.
type exchangeLink struct {
	exchangeConfig
	broker *broker.Broker
	dial   link.Dialer

	fanout    bool // the upstream does not support x-federation-upstream; set for one attempt
	conflicts int  // attempts that found the queue of an earlier cluster name in use
}

func (f *Federation) exchangeJob(v *broker.VHost, x *exchange.Exchange, u upstream, policy string,
	former []string) link.Job {
	c := exchangeConfig{
		VHost: v.Name, Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Args: x.Args,
		Cluster: f.opt.Broker.ClusterName(), Former: former, Policy: policy, Up: u,
	}
	l := &exchangeLink{exchangeConfig: c, broker: f.opt.Broker, dial: f.opt.Dial.For(u.Author)}
	return link.Job{Key: key(v.Name, "exchange", x.Name, u.Name, u.Exchange), Config: &c, Delay: u.Delay, Run: l.run,
		Budget:  &v.Links,
		LogName: fmt.Sprintf("exchange '%s' in vhost '%s' from upstream '%s'", x.Name, v.Name, u.Name)}
}

func (x *exchangeLink) run(ctx context.Context, l *link.Link) error {
	var maintaining sync.WaitGroup
	defer maintaining.Wait()
	name := connectionName(x.Up.Name, x.Policy)
	remote, err := x.dial.Open(ctx, x.Up.URIs, x.VHost, name)
	if err != nil {
		return link.At(atUpstream, err)
	}
	defer remote.Close()
	openHere := func(ctx context.Context) (*link.Conn, error) { return x.dial.OpenLocal(ctx, x.VHost, name) }
	local, err := openHere(ctx)
	if err != nil {
		return link.At(here, err)
	}
	defer local.Close()
	if x.Up.Exchange == x.Name {
		if err := link.Distinct(remote, local, "the upstream is this exchange itself"); err != nil {
			return err
		}
	}
	sel, err := selector.Parse(x.Up.Selector)
	if err != nil {
		return err
	}
	pump := link.Pump{Ack: x.Up.Ack, Link: l, Moved: &l.Moved, Transform: x.transform(remote),
		Filter: remote.Filter(sel)}
	from, to, err := openChannels(remote, local, openHere)
	pump.From, pump.To = from, to
	if err != nil {
		return err
	}
	defer pump.To.Close()
	t := &topology{exchangeLink: x, remote: remote}
	if remote.URI.Host != "" { // remote is not read while the link has no room, and new bindings must not wait for that
		t.remote, err = x.dial.OpenAnother(ctx, remote, name)
		if err != nil {
			return link.At(atUpstream, err)
		}
		defer t.remote.Close()
	}
	t.queue, err = x.findQueue(remote)
	if err != nil {
		return link.At(atUpstream, err)
	}
	t.commands, err = t.remote.Channel()
	if err != nil {
		return link.At(atUpstream, err)
	}
	during, cancel := link.Until(ctx, atUpstream, from, t.commands)
	defer cancel(nil)
	if err := t.setUp(sel); err != nil {
		return link.At(atUpstream, err)
	}
	maintaining.Go(func() { // ends with during
		if err := t.maintain(during, l); err != nil {
			cancel(link.At(atUpstream, err))
		}
	})
	pump.FromConn, pump.Queue = &remote.Peer, t.queue
	err = x.consume(during, &pump, from)
	cancel(err)
	maintaining.Wait()
	if x.needsCleanup(context.Cause(ctx), remote) {
		t.remove()
	}
	return err
}

// consume moves the messages of the link's queue at the upstream, until an error occurs.
func (x *exchangeLink) consume(ctx context.Context, pump *link.Pump, from *client.Channel) error {
	if err := pump.Start(ctx, x.Up.Prefetch); err != nil {
		return err
	}
	in, err := from.Consume(pump.Queue, "", false, false, false, false, nil)
	if err != nil {
		return link.At(atUpstream, err)
	}
	pump.Link.Up(pump.FromConn, pump.To.Peer())
	return pump.Run(ctx, in)
}

// conflictsMax is the number of attempts after which a queue of an earlier cluster name that is still in use counts as
// another cluster's. By then the upstream has noticed if an earlier connection of this cluster is dead.
const conflictsMax = 20

// findQueue returns the name of the link's queue at the upstream. After this cluster was renamed, that is still the
// queue with its earlier name, which may contain messages. The exception is a queue that another cluster of that name
// uses: such a conflict may be the reason for renaming.
func (x *exchangeLink) findQueue(remote *link.Conn) (string, error) {
	vhost := remote.URI.VHost
	present := x.queueName(x.Cluster, vhost)
	for _, cluster := range append([]string{x.Cluster}, x.Former...) {
		name, consumers := x.queueName(cluster, vhost), 0
		err := remote.On(func(ch *client.Channel) error {
			q, err := ch.QueueDeclarePassive(name, false, false, false, false, nil)
			consumers = q.Consumers
			return err
		})
		switch {
		case link.Code(err) == client.NotFound:
		case err != nil:
			return "", err
		case name == present || consumers == 0:
			return name, nil
		case x.conflicts < conflictsMax:
			x.conflicts++
			return "", fmt.Errorf(
				"queue '%s', which this cluster used under its former name, has another consumer", name)
		}
	}
	return present, nil
}

// queueName derives the name of the queue at the upstream from both ends, as RabbitMQ does.
func (x *exchangeLink) queueName(cluster, vhost string) string {
	name := "federation: " + x.Up.Exchange + " -> " + cluster
	switch {
	case x.VHost != vhost:
		return name + ":" + x.VHost + ":" + x.Name
	case x.Name != x.Up.Exchange:
		return name + ":" + x.Name
	}
	return name
}

// needsCleanup reports whether the link's objects at the upstream must be deleted, given the reason why it ends.
func (x *exchangeLink) needsCleanup(why error, remote *link.Conn) bool {
	if x.Up.KeepAll {
		return false
	}
	if c, ok := why.(*link.Changed); ok {
		next := c.Config.(*exchangeConfig)
		return !next.Up.has(remote.URI, x.VHost) && !x.sameBroker(next, remote)
	}
	return why == link.ErrRemoved
}

// findTime is the limit for the connection that sameBroker makes.
const findTime = 5 * time.Second

// sameBroker reports whether next leads to the same broker by another address, and so continues with this link's
// objects there. It returns true if that cannot be determined, as the queue may contain messages.
func (x *exchangeLink) sameBroker(next *exchangeConfig, remote *link.Conn) bool {
	ctx, cancel := context.WithTimeout(context.Background(), findTime)
	defer cancel()
	dial := x.dial.For(next.Up.Author)
	c, err := dial.Open(ctx, next.Up.URIs, x.VHost, connectionName(next.Up.Name, next.Policy))
	if err != nil {
		return true
	}
	defer c.Close()
	same, err := link.Same(remote, c)
	return same || err != nil
}

// transform returns the function that prepares a message for the exchange here, and refuses those that must not cross
// the link.
func (x *exchangeLink) transform(remote *link.Conn) func(*client.Delivery, *link.Message) bool {
	from, vhost := remote.ClusterName(), remote.URI.VHost
	return func(d *client.Delivery, m *link.Message) bool {
		been, _ := m.Headers[exchange.ReceivedFrom].([]any)
		if int64(len(been)) >= x.Up.MaxHops || visited(been, x.Cluster, x.VHost) {
			return false // an upstream without x-federation-upstream does not check this
		}
		stop := client.Table{
			"uri": remote.URI.Safe, "exchange": x.Up.Exchange, "redelivered": d.Redelivered, "vhost": vhost,
		}
		if from != "" {
			stop["cluster-name"] = from
		}
		if m.Headers == nil {
			m.Headers = make(client.Table, 1)
		}
		m.Headers[exchange.ReceivedFrom] = append([]any{stop}, been...)
		if !x.Up.TrustUser {
			m.UserId = ""
		}
		m.Exchange, m.Key = x.Name, d.RoutingKey
		return true
	}
}

// visited does the same as exchange.Visited, for tables of the client library.
func visited(proxy []any, cluster, vhost string) bool {
	for _, stop := range proxy {
		if t, ok := stop.(client.Table); ok && t["cluster-name"] == any(cluster) && t["vhost"] == any(vhost) {
			return true
		}
	}
	return false
}

// checkEvery is the interval at which all bindings at the upstream are made again, in case their source exchange was
// deleted there.
const checkEvery = 90 * time.Second

// maintain updates the upstream when bindings change here, until ctx ends.
func (t *topology) maintain(ctx context.Context, l *link.Link) error {
	look, check := time.NewTicker(link.LagEvery), time.NewTicker(checkEvery)
	defer look.Stop()
	defer check.Stop()
	var lag link.Lag
	for {
		var err error
		select {
		case <-l.Reconciled():
			err = t.syncBindings()
		case <-look.C:
			err = lag.Update(l, t.commands, t.queue)
		case <-check.C:
			err = t.bindAgain()
		case <-ctx.Done():
			return nil
		}
		if err != nil {
			return err
		}
	}
}
