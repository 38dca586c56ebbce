package diagnosis

import (
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/queue"
)

// This file finds messages that the broker drops as it is told to, but that an application may miss.

// checkLosses examines the counters of the messages that have left a queue without reaching a consumer.
func (p *pass) checkLosses(q *examined) {
	c := &q.stats.Counters
	const keep = "To keep such messages, give the queue a dead-letter exchange with a bound queue."
	for _, loss := range [...]struct {
		count       uint64
		why, remedy string
	}{
		{c.Dropped[queue.MaxLen.Index()], "The queue is at its length limit.",
			"Start more consumers, or raise the limit. " + keep},
		{c.Refused, "The queue is at its length limit, and refuses new messages. A publisher with confirms gets a " +
			"basic.nack. Other publishers do not notice.", "Start more consumers, or raise the limit."},
		{c.Dropped[queue.DeliveryLimits.Index()], "Consumers have returned these messages too often.",
			"Look for the error in the consumers' logs. " + keep},
		{uint64(q.DeadLettersDropped()), "These dead letters have reached no queue. The log has the reason.",
			"Declare the dead-letter exchange, and bind a queue that has room."},
	} {
		if n, since := p.rises(q.subject(messagesDropped, loss.why), loss.count); n > 0 {
			p.reportQueue(messagesDropped, q, since, Finding{
				Problem: fmt.Sprintf("%s has dropped %s in the last %s.",
					capitalised(q.String()), counted(n, "message"), p.spanSince(since)),
				Cause:    loss.why,
				Remedy:   loss.remedy + ignoreQueueHint,
				Commands: []string{mqctlIn(q.vhost, "policy explain", q.name)},
			})
		}
	}
	if n, since := p.rises(q.subject(messagesSkipped, ""), c.Overtaken); n > 0 {
		stream := q.name
		if of := q.Config().Subscribed; of != nil {
			stream = of.Stream
		}
		p.reportQueue(messagesSkipped, q, since, Finding{
			Problem: fmt.Sprintf("Consumers of %s have missed %s in the last %s.",
				q, counted(n, "message"), p.spanSince(since)),
			Cause:    "The stream's retention had removed these messages before they were read.",
			Remedy:   "Speed the consumers up, or raise the stream's max-age and max-length-bytes." + ignoreQueueHint,
			Commands: []string{mqctlIn(q.vhost, "stream_status", stream)},
		})
	}
}

// deadLetterCauses has the cause and the remedy for each queue.Cause.
var deadLetterCauses = [queue.Causes][2]string{
	queue.Unavailable: {"A target queue is unavailable.", "Start the nodes of the target queue."},
	queue.NoExchange:  {"The dead-letter exchange does not exist.", "Declare the exchange, and bind a queue."},
	queue.NoRoute:     {"The dead-letter exchange has no queue for them.", "Bind a queue for their routing key."},
	queue.TargetFull:  {"A target queue is full.", "Consume from the target queue, or raise its length limit."},
	queue.Cycle:       {"They would return to a queue in which they have died.", "Bind another queue to the exchange."},
	queue.Invalid:     {"Their headers are too large or invalid.", "Look at the log, and mend their publisher."},
}

func (p *pass) checkWaitingDeadLetters(q *examined) {
	letters := &q.stats.Letters
	if letters.Waiting == 0 {
		return
	}
	since, long := p.lasts(q.subject(deadLettersWait, ""), 0)
	if !long {
		return
	}
	commonest := slices.Index(letters.ByCause[:], slices.Max(letters.ByCause[:]))
	p.reportQueue(deadLettersWait, q, since, Finding{
		Problem: fmt.Sprintf("%s has been unable to pass on dead letters for %s, and holds %s.",
			capitalised(q.String()), p.spanSince(since), counted(letters.Waiting, "dead letter")),
		Cause:    deadLetterCauses[commonest][0],
		Remedy:   deadLetterCauses[commonest][1] + " The queue then sends the dead letters by itself.",
		Commands: []string{mqctlIn(q.vhost, "policy explain", q.name), mqctlIn(q.vhost, "list_bindings")},
	})
}

const ignoreExchangeHint = " If this is intended, add the exchange to the setting warren.doctor.ignored_exchanges."

// checkDelayedExchanges looks for exchanges that drop due messages. The publishers have had their confirms by then.
func (p *pass) checkDelayedExchanges(v *broker.VHost) {
	for x := range v.Table().Exchanges() {
		if !x.Delays() {
			continue
		}
		dropped, _ := v.DelayedDropped(x.Name)
		n, since := p.rises(subject{unroutable, v.Name, x.Name, "due"}, uint64(dropped))
		if n == 0 || p.ignoresExchange(x.Name) {
			continue
		}
		p.report(unroutable, since, Finding{
			VHost: v.Name, Exchange: x.Name,
			Problem: fmt.Sprintf("Exchange '%s' in vhost '%s' has dropped %s in the last %s.",
				x.Name, v.Name, counted(n, "delayed message"), p.spanSince(since)),
			Cause: "When these messages were due, no binding matched or their queue was full. The log has the reason.",
			notes: bindingKeys(v, x.Name),
			Remedy: "Bind a queue that has room, correct the routing key, or give the exchange an alternate exchange." +
				ignoreExchangeHint,
			Commands: []string{mqctlIn(v.Name, "list_bindings")},
		})
	}
}

// checkExchanges looks for exchanges that drop unroutable messages.
func (p *pass) checkExchanges(v *broker.VHost) {
	for _, u := range v.Unroutable() {
		name := u.Exchange
		if name == "" {
			name = "amq.default"
		}
		s := subject{check: unroutable, vhost: v.Name, name: name}
		n, since := p.rises(s, uint64(u.Dropped))
		r, remembered := p.next[s]
		if remembered && u.Publisher.Connection != "" { // a sample is taken only once
			r.illustration = illustrate(&u)
			p.next[s] = r
		}
		if n == 0 || p.ignoresExchange(name) {
			continue
		}
		f := Finding{
			VHost: v.Name, Exchange: name,
			Problem: fmt.Sprintf("Exchange '%s' in vhost '%s' has dropped %s as unroutable in the last %s.",
				name, v.Name, counted(n, "message"), p.spanSince(since)),
			Cause: "No binding matches these messages, and their publisher has not set the flag mandatory.",
			notes: slices.Concat(r.illustration, bindingKeys(v, u.Exchange)),
			Remedy: "Bind a queue, correct the routing key, or give the exchange an alternate exchange." +
				ignoreExchangeHint,
			Commands: []string{mqctlIn(v.Name, "list_bindings")},
		}
		if u.Exchange == "" {
			f.Cause = "No queue has the name in the routing key, and the publisher has not set the flag mandatory."
			f.Remedy = "Declare the queue, or correct the routing key. Replies to clients that have gone end here " +
				"too. If this is intended, add amq.default to the setting warren.doctor.ignored_exchanges."
			f.Commands = []string{mqctlIn(v.Name, "list_queues")}
		}
		p.report(unroutable, since, f)
	}
}

// illustrate describes a dropped message. No permission lets a user read such a message. So its routing key is only
// for the publisher's user, and for administrators, who can trace messages.
func illustrate(u *broker.Unroutable) []note {
	owner := u.Publisher.User
	publisher := describeClient(u.Publisher.Client, owner, u.Publisher.Connection)
	return []note{
		{fmt.Sprintf("For example, %s has published such a message.", publisher),
			func(r *rest.Request) bool { return r.CanSeeClientsOf(owner) }},
		{fmt.Sprintf("Its routing key is '%s'.", u.RoutingKey),
			func(r *rest.Request) bool { return r.User.HasTag("administrator") || r.User.UserName == owner }},
	}
}

// bindingKeysMax limits the bindings of an exchange that a pass reads.
const bindingKeysMax = 100

// bindingKeys lists a few binding keys of an exchange that routes by key, so that a typing error stands out.
func bindingKeys(v *broker.VHost, exchange string) []note {
	table := v.Table()
	x, exists := table.Exchange(exchange)
	if exchange == "" || !exists || x.RoutingType() != "direct" && x.RoutingType() != "topic" {
		return nil
	}
	var keys []string
	for b := range table.BindingsFrom(exchange) {
		keys = append(keys, "'"+b.Key+"'")
		if len(keys) == bindingKeysMax {
			break
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	text := "The exchange has no bindings."
	switch {
	case len(keys) > namesMax:
		text = "The exchange's binding keys include " + listedAll(keys[:namesMax]) + "."
	case len(keys) > 0:
		text = "The exchange has bindings for " + listedAll(keys) + "."
	}
	return []note{{text, func(r *rest.Request) bool { return r.CanRead(v.Name) }}}
}
