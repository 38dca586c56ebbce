package diagnosis

import (
	"fmt"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// A client is a connection at the time of a pass.
type client struct{ connection.Info }

// ownName returns the name that the client has given to its connection; "" if there is none.
func (c *client) ownName() string { return shortened(c.ClientName) }

// String names the client in a sentence.
func (c *client) String() string { return describeClient(c.ownName(), c.User, c.Name) }

// about returns f with the client as its subject. Users who may not see the client get the texts of a.
func (c *client) about(a anonymous, f Finding) Finding {
	f.owner, f.anonymous = c.User, &a
	f.VHost, f.Connection, f.Client = c.VHost, c.Name, c.ownName()
	return f
}

// checkClients examines the connections of this node.
func (p *pass) checkClients() {
	c := new(client) // reused, to avoid garbage for many connections
	for _, conn := range p.opt.Broker.Clients.All() {
		c.Info = conn.Connection()
		p.connections[c.User]++
		if c.State == "blocked" {
			p.blocked = append(p.blocked, c.String())
		}
		if c.PeerPort == 0 {
			continue // a shovel or a federation link of this node, see checkLinks
		}
		p.checkReading(c)
		for _, ch := range conn.Channels() {
			p.checkChannel(c, &ch)
		}
		if streams, ok := conn.(connection.StreamClient); ok {
			for _, s := range streams.Subscriptions() {
				if !p.ignoresQueue(s.Queue) {
					p.checkStreamConsumer(c, &s.ConsumerInfo)
				}
			}
		}
	}
}

// checkReading looks for output that stays in the node because the client does not read its socket.
func (p *pass) checkReading(c *client) {
	if c.WaitingBytes == 0 {
		return
	}
	written := c.Statistics.Values[stats.WrittenBytes]
	since, long := p.lasts(subject{check: clientNotReading, name: c.Name}, uint64(written))
	if !long {
		return
	}
	const why = "The client hangs or is suspended, or the network to it has failed."
	p.report(clientNotReading, since, c.about(anonymous{problem: "A client reads nothing.", cause: why}, Finding{
		Problem: fmt.Sprintf("%s has read nothing for %s, although %s wait for it.",
			capitalised(c.String()), p.spanSince(since), size(int64(c.WaitingBytes))),
		Cause: why,
		Remedy: "Restart the client, or close its connection. " + disconnectEffects +
			" Unread deliveries with automatic acknowledgement are lost.",
		Commands: []string{p.closeCommand(c, "does not read")},
	}))
}

func (p *pass) checkChannel(c *client, ch *connection.ChannelInfo) {
	for i := range ch.Consumers {
		consumer := &ch.Consumers[i]
		switch {
		case p.ignoresQueue(consumer.Queue):
		case p.isStuck(ch, consumer):
			p.reportStuck(c, ch, consumer)
		case consumer.Stream:
			p.checkStreamConsumer(c, consumer)
		}
	}
	for name, held := range ch.WithoutConsumer {
		if p.now.Sub(held.Since) < p.threshold || p.ignoresQueue(name) {
			continue
		}
		why := "The client has fetched these messages with basic.get, or has cancelled its consumer since." +
			uncommittedAcks(ch)
		holds := fmt.Sprintf(" has %s of queue '%s' in vhost '%s', the oldest for %s.",
			counted(held.Count, "unacknowledged message"), name, c.VHost, p.spanSince(held.Since))
		remedy, command := p.stuckRemedy(c, name)
		p.report(stuckConsumer, held.Since, c.about(anonymous{problem: "A client" + holds, cause: why}, Finding{
			Queue:    name,
			Problem:  capitalised(c.String()) + holds,
			Cause:    why,
			Remedy:   remedy,
			Commands: []string{command},
		}))
	}
}

// uncommittedAcks returns a further sentence if a transaction holds acknowledgements back, and otherwise "". The
// consumer timeout does not apply to such deliveries.
func uncommittedAcks(ch *connection.ChannelInfo) string {
	if ch.UncommittedAcks == 0 {
		return ""
	}
	return " It has acknowledged messages in a transaction, but has not committed the transaction."
}

// disconnectEffects follows the advice to close a connection.
const disconnectEffects = "Not every client reconnects by itself. The broker requeues the unacknowledged messages, " +
	"and counts that as a failed delivery. The broker deletes the exclusive and auto-delete queues that only this " +
	"client uses."

// stuckRemedy returns the advice about a client that holds messages of a queue. The command never deletes that queue.
func (p *pass) stuckRemedy(c *client, queue string) (remedy, command string) {
	const ifSlow = " If the client's work takes this long, raise warren.doctor.threshold, " +
		"or add the queue to warren.doctor.ignored_queues."
	if p.isTemporary(c.VHost, queue) {
		return "Find out why the client does not acknowledge. The queue is exclusive or auto-delete, so closing the " +
			"connection may delete the queue with its messages." + ifSlow, mqctlIn(c.VHost, "list_consumers")
	}
	return "If the client hangs, restart it or close its connection. " + disconnectEffects + ifSlow,
		p.closeCommand(c, "stuck consumer")
}

// closeCommand returns the command that closes a connection. Another node may have a connection of the same name.
func (p *pass) closeCommand(c *client, reason string) string {
	if p.cluster == nil {
		return mqctl("close_connection", c.Name, reason)
	}
	return mqctl("close_connection", "--on", p.opt.Node, c.Name, reason)
}

// isTemporary reports whether a queue exists, and is exclusive or auto-delete.
func (p *pass) isTemporary(vhost, queue string) bool {
	v, err := p.opt.Broker.VHost(vhost)
	if err != nil {
		return false
	}
	entry, ok := v.Table().Queue(queue)
	if !ok {
		return false
	}
	cfg := broker.QueueOf(entry).Config()
	return cfg.Exclusive || cfg.AutoDelete
}

// isStuck reports whether a consumer has kept a delivery for too long. In a stream an acknowledgement only returns
// credit, so a delay matters only when the consumer has no credit left and messages wait.
func (p *pass) isStuck(ch *connection.ChannelInfo, c *connection.ConsumerInfo) bool {
	if c.Unacked.Count == 0 || p.now.Sub(c.Unacked.Since) < p.threshold {
		return false
	}
	return !c.Stream || (usedPrefetch(ch, c) > 0 || lacksCredit(c)) && c.Position.Lag > 0
}

// lacksCredit reports whether a receiver of AMQP 1.0 allows no further delivery.
func lacksCredit(c *connection.ConsumerInfo) bool { return c.Credited && c.Credit == 0 }

// usedPrefetch returns the prefetch limit that a consumer has reached; 0 if it may get more messages.
func usedPrefetch(ch *connection.ChannelInfo, c *connection.ConsumerInfo) int {
	switch {
	case c.Prefetch > 0 && c.Unacked.Count >= c.Prefetch:
		return c.Prefetch
	case !c.Stream && ch.Unacked >= ch.GlobalPrefetch:
		return ch.GlobalPrefetch
	}
	return 0
}

func (p *pass) reportStuck(client *client, ch *connection.ChannelInfo, c *connection.ConsumerInfo) {
	why := "The client hangs, works slowly, or has forgotten to acknowledge."
	if limit := usedPrefetch(ch, c); limit > 0 {
		why += fmt.Sprintf(" Its prefetch of %d is used up, so it gets no further messages.", limit)
	} else if lacksCredit(c) {
		why += " Its link has no credit, so it gets no further messages."
	}
	if c.Stream {
		why += fmt.Sprintf(" It is %s behind the end of the stream.", counted(c.Position.Lag, "message"))
	}
	why += uncommittedAcks(ch)
	if client.State == "blocked" {
		why += " An alarm blocks the connection, on which the client also publishes."
	}
	if left := c.Timeout - p.now.Sub(c.Unacked.Since); left > 0 && ch.UncommittedAcks == 0 {
		why += fmt.Sprintf(" The consumer timeout closes its channel in %s.", span(left))
	}
	problem := func(consumer string) string {
		return fmt.Sprintf("Queue '%s' in vhost '%s' is waiting for %s. It has %s, the oldest for %s.", c.Queue,
			c.VHost, consumer, counted(c.Unacked.Count, "unacknowledged message"), p.spanSince(c.Unacked.Since))
	}
	unnamed := anonymous{problem: problem("a consumer of another user"), cause: why}
	remedy, command := p.stuckRemedy(client, c.Queue)
	p.report(stuckConsumer, c.Unacked.Since, client.about(unnamed, Finding{
		Queue: c.Queue, ConsumerTag: c.Tag,
		Problem:  problem(fmt.Sprintf("consumer '%s' of %s", c.Tag, client)),
		Cause:    why,
		Remedy:   remedy,
		Commands: []string{command},
	}))
}
