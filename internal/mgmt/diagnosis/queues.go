package diagnosis

import (
	"fmt"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
)

// ignoreQueueHint ends the remedies for conditions that an application may intend.
const ignoreQueueHint = " If this is intended, add the queue to the setting warren.doctor.ignored_queues."

// An examined is a queue with a snapshot of its statistics.
type examined struct {
	*broker.Queue
	vhost, name string
	stats       queue.Stats
}

func (q *examined) subject(c *Check, id string) subject {
	if index, ok := q.PartitionIndex(); ok {
		id = fmt.Sprintf("%d/%s", index, id)
	}
	return subject{c, q.vhost, q.name, id}
}

// String names the queue in a sentence.
func (q *examined) String() string { return describeQueue(q.Queue) }

func describeQueue(q *broker.Queue) string {
	switch {
	case q.IsStream():
		return "stream" + strings.TrimPrefix(q.ReadableName(), "queue")
	case q.Config().Subscribed != nil:
		return strings.Replace(q.ReadableName(), "queue", "subscription", 1)
	}
	return q.ReadableName()
}

// reportQueue reports a finding about q.
func (p *pass) reportQueue(c *Check, q *examined, since time.Time, f Finding) {
	f.VHost, f.Queue = q.vhost, q.name
	p.report(c, since, f)
}

// checkQueues examines the queues of a vhost.
func (p *pass) checkQueues(v *broker.VHost) {
	faults, deadLetters := replicaFaults{}, deadLetterTargets{table: v.Table()}
	for _, q := range v.SystemQueues() {
		p.checkReplicas(q, faults)
		st := q.StatsSnapshot()
		p.rank(q, &st)
	}
	policies := haPoliciesOf(v)
	q := new(examined) // reused, to avoid garbage for many queues
	for part := range v.QueueParts() {
		q.Queue, q.vhost, q.name = part, v.Name, part.Name()
		q.stats = q.StatsSnapshot()
		works := p.checkReplicas(q.Queue, faults)
		p.rank(q.Queue, &q.stats)
		if p.ignoresQueue(q.name) {
			continue
		}
		p.checkLosses(q)
		p.checkDeclarations(q)
		if !works || q.stats.Proxied {
			continue
		}
		if index, _ := q.PartitionIndex(); index == 0 { // all partitions have the same policy
			p.checkHAPolicy(q, policies)
		}
		if q.IsStream() {
			p.checkStoredOffsets(*q)
		} else {
			p.checkBacklog(q, &deadLetters)
			p.checkRedeliveries(q)
			p.checkHeldKeys(q)
			p.checkWaitingDeadLetters(q)
		}
	}
	p.reportReplicas(v.Name, faults)
	p.reportSessions(v.Name)
}

// rank offers a queue to the rankings that explain an alarm.
func (p *pass) rank(q *broker.Queue, st *queue.Stats) {
	memory, disk := st.InMemoryBytes+st.UnackedBytes-st.WaitingBytes, st.DiskBytes
	if st.Proxied { // the statistics are the leader's, but this node may have a mirror
		memory, disk = 0, 0
		if p.resources.DiskAlarm {
			disk = p.opt.StoredBytes(q.Number())
		}
	}
	if p.mostMemory.admits(memory) {
		p.mostMemory.add(describeQueue(q), memory)
	}
	if p.mostDisk.admits(disk) {
		p.mostDisk.add(describeQueue(q), disk)
	}
}

// checkBacklog examines why messages are ready.
func (p *pass) checkBacklog(q *examined, deadLetters *deadLetterTargets) {
	st := &q.stats
	switch {
	case st.Ready == 0:
	case st.Consumers == 0:
		p.checkUnconsumed(q, deadLetters)
	case q.Config().Subscribed != nil:
		since, _, lagging := p.lags(q.subject(subscriptionLag, ""), st.Subscription.Next, uint64(st.Ready))
		if lagging {
			p.reportBacklog(subscriptionLag, q, since, fmt.Sprintf("%s is %s behind stream '%s'.",
				capitalised(q.String()), counted(st.Ready, "message"), q.Config().Subscribed.Stream))
		}
	default:
		since, grown, lagging := p.lags(q.subject(backlogGrows, ""), st.Counters.Published, uint64(st.Ready))
		if lagging && grown > 0 { // a constant backlog may wait for long jobs, or for a selector
			p.reportBacklog(backlogGrows, q, since,
				fmt.Sprintf("The backlog of %s has grown to %s.", q, counted(st.Ready, "message")))
		}
	}
}

func (p *pass) reportBacklog(c *Check, q *examined, since time.Time, problem string) {
	why := fmt.Sprintf("Its %s did not keep up with the publishers in the last %s.",
		counted(q.stats.Consumers, "consumer"), p.spanSince(since))
	if q.stats.Open {
		why += " A consumer is free, but selectors or keys keep the waiting messages from it."
	}
	p.reportQueue(c, q, since, Finding{
		Problem:  problem,
		Cause:    why,
		Remedy:   "Start more consumers, raise their prefetch, or slow the publishers down." + ignoreQueueHint,
		Commands: []string{mqctlIn(q.vhost, "list_consumers")},
	})
}

// checkUnconsumed examines a queue that has messages but no consumer.
func (p *pass) checkUnconsumed(q *examined, deadLetters *deadLetterTargets) {
	c := &q.stats.Counters
	delays := c.Delivered+c.DeliveredNoAck == 0 && q.Resolved().DeadLettersAtTTL()
	if clientID, ofSession := p.waiting(q.name); ofSession {
		p.checkSession(q, clientID)
		return
	}
	if delays || deadLetters.has(q.Queue) {
		return
	}
	// Clients may poll with basic.get, and messages with an expiration may wait here for their dead-letter exchange.
	progress := c.Got + c.GotNoAck + c.DeadLettered[queue.Expired.Index()]
	since, long := p.lasts(q.subject(noConsumers, ""), progress)
	if !long {
		return
	}
	why := "No application has consumed from it since it was declared, or since this node began to lead it."
	if c.Delivered+c.DeliveredNoAck > 0 {
		why = "Its consumers have stopped or lost their connections."
	}
	p.reportQueue(noConsumers, q, since, Finding{
		Problem: fmt.Sprintf("%s has %s, and has had no consumer for %s.",
			capitalised(q.String()), counted(q.stats.Ready, "message"), p.spanSince(since)),
		Cause: why,
		Remedy: "Start or repair the application or the link that consumes from it. Check the names of the queue and " +
			"the vhost there." + ignoreQueueHint,
		Commands: []string{mqctlIn(q.vhost, "list_consumers")},
	})
}

func (p *pass) checkRedeliveries(q *examined) {
	c := &q.stats.Counters
	if c.Redelivered == 0 || q.stats.Consumers == 0 {
		return
	}
	since, long := p.outpaces(q.subject(redeliveryLoop, ""), c.Redelivered, c.Acked)
	if !long {
		return
	}
	p.reportQueue(redeliveryLoop, q, since, Finding{
		Problem: fmt.Sprintf("%s has been delivering the same messages again and again for %s.",
			capitalised(q.String()), p.spanSince(since)),
		Cause: "Consumers requeue these messages, or lose their channels before they acknowledge.",
		Remedy: "Look for the error in the consumers' logs. To set such messages aside, add delivery-limit and " +
			"dead-letter-exchange to the queue's policy. The key delayed-retry-min slows the retries down.",
		Commands: []string{mqctlIn(q.vhost, "list_consumers"), mqctlIn(q.vhost, "policy explain", q.name)},
	})
}

// heldKeysMax is the number of keys that are watched in a queue: those with the most waiting messages.
const heldKeysMax = 20

// checkHeldKeys looks for keys whose first waiting message stays the same.
func (p *pass) checkHeldKeys(reused *examined) {
	// Listing the keys takes the runner's time, so a queue whose messages move quickly is not asked.
	if st := &reused.stats; st.HeldBack == 0 || st.Oldest != 0 && p.age(st.Oldest) < p.threshold/4 {
		return
	}
	q := *reused
	p.questions = append(p.questions, func() func() {
		keys, _ := q.HeldKeys(heldKeysMax) // none if the queue has gone meanwhile
		return func() { p.reportHeldKeys(&q, keys) }
	})
}

// age returns the time from a moment in Unix milliseconds to the pass.
func (p *pass) age(millis int64) time.Duration { return p.now.Sub(time.UnixMilli(millis)) }

func (p *pass) reportHeldKeys(q *examined, keys []queue.HeldKey) {
	var names []string
	var worst queue.HeldKey
	var worstSince time.Time
	for _, k := range keys {
		if k.Waiting == 0 {
			continue
		}
		since, long := p.lasts(q.subject(heldKey, k.Key), k.First)
		if long && names == nil {
			worst, worstSince = k, since
		}
		if long {
			names = append(names, "'"+k.Key+"'")
		}
	}
	if names == nil {
		return
	}
	f := Finding{
		Problem: fmt.Sprintf("A key of %s has been held for %s, with %s behind it.",
			q, p.spanSince(worstSince), counted(worst.Waiting, "message")),
		Cause:   "An earlier message of the key has failed, and waits for a retry.",
		Details: "Held: " + listedAll(names) + ".",
		Remedy: "Look for the error in the consumers' logs. To set such a message aside, add delivery-limit and " +
			"dead-letter-exchange to the queue's policy. With group-retry: pass, later messages do not wait.",
		Commands: []string{mqctlIn(q.vhost, "list_held_keys", q.name)},
	}
	if worst.Unsettled > 0 {
		f.ConsumerTag = worst.Consumer
		f.Cause = "A client has taken an earlier message of the key, and has not acknowledged that message."
		if worst.Consumer != "" {
			f.anonymous = &anonymous{f.Problem, f.Cause, f.Commands} // the queue does not know the consumer's user
			f.Cause = fmt.Sprintf("Consumer '%s' has not acknowledged an earlier message of the key.", worst.Consumer)
		}
		f.Remedy = "If that client hangs, restart it or close its connection. Another consumer then gets the key."
	}
	p.reportQueue(heldKey, q, worstSince, f)
}
