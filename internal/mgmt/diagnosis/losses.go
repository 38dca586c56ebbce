package diagnosis

import (
	"fmt"
	"slices"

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
		cause, remedy := whySkipped(q)
		p.reportQueue(messagesSkipped, q, since, Finding{
			Problem: fmt.Sprintf("Consumers of %s have missed %s in the last %s.",
				q, counted(n, "message"), p.spanSince(since)),
			Cause:    cause,
			Remedy:   remedy + ignoreQueueHint,
			Commands: []string{mqctlIn(q.vhost, "stream_status", stream)},
		})
	}
}

// whySkipped explains the missed messages of q. Only a subscription counts messages that a compaction has removed.
func whySkipped(q *examined) (cause, remedy string) {
	const hold = "If the consumers need every message, speed them up, or raise the stream's subscription-hold-bytes."
	var set queue.Settings
	if stream := q.Stream(); stream != nil {
		set = stream.Settings()
	}
	switch {
	case !set.Compaction.On:
		return "The stream's retention had removed these messages before they were read.",
			"Speed the consumers up, or raise the stream's max-age and max-length-bytes."
	case set.MaxAge == 0 && set.MaxBytes < 0:
		return "The stream's compaction had removed these messages before they were read. " +
			"The newest value of each key stays.", hold
	}
	return "The stream's compaction or retention had removed these messages before they were read.", hold
}

// deadLetterCauses has the cause and the remedy for each queue.Cause.
var deadLetterCauses = [queue.Causes][2]string{
	queue.Unavailable: {
		"A target queue is unavailable, or further copies wait for a disk alarm or for max-bytes.",
		"Start the nodes of the target queue, free the disk, or raise max-bytes.",
	},
	queue.NoExchange: {"The dead-letter exchange does not exist.", "Declare the exchange, and bind a queue."},
	queue.NoRoute:    {"The dead-letter exchange has no queue for them.", "Bind a queue for their routing key."},
	queue.TargetFull: {"A target queue is full.", "Consume from the target queue, or raise its length limit."},
	queue.Cycle:      {"They would return to a queue in which they have died.", "Bind another queue to the exchange."},
	queue.Invalid:    {"Their headers are too large or invalid.", "Look at the log, and mend their publisher."},
}

func (p *pass) checkWaitingDeadLetters(q *examined) {
	letters := &q.stats.DeadLetters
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
