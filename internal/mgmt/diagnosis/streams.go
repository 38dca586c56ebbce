package diagnosis

import (
	"fmt"
	"slices"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// checkStreamConsumer examines the lag of a stream's consumer, of either protocol.
func (p *pass) checkStreamConsumer(client *client, c *connection.ConsumerInfo) {
	if !c.Active {
		return
	}
	s := subject{streamLag, c.VHost, c.ChannelName(), c.Tag}
	since, _, lagging := p.lags(s, c.Position.Offset+c.Position.Lag, c.Position.Lag)
	if !lagging {
		return
	}
	who, somebody := fmt.Sprintf("Consumer '%s'", c.Tag), "A consumer"
	if c.Group.Name != "" {
		who = fmt.Sprintf("Group '%s'", c.Group.Name)
		somebody = who // every user of the vhost can list the groups
	}
	behind := fmt.Sprintf(" is %s behind the end of stream '%s' in vhost '%s'.",
		counted(c.Position.Lag, "message"), c.Queue, c.VHost)
	slow := fmt.Sprintf(" has not caught up in the last %s.", p.spanSince(since))
	commands := []string{mqctlIn(c.VHost, "stream_status", c.Queue)}
	p.report(streamLag, since, client.about(anonymous{somebody + behind, "The client" + slow, commands}, Finding{
		Queue: c.Queue, ConsumerTag: c.Tag,
		Problem: who + behind,
		Cause:   capitalised(client.String()) + slow,
		Remedy: "Speed the client up, raise its prefetch or credit, or divide the work with a super stream. " +
			"Retention does not wait for the client." + ignoreQueueHint,
		Commands: commands,
	}))
}

// checkStoredOffsets looks for groups of a stream whose members have all gone. Only a stored offset is left of such a
// group.
func (p *pass) checkStoredOffsets(q examined) {
	if q.stats.Stream.Next == 0 {
		return
	}
	p.questions = append(p.questions, func() func() {
		offsets, hasOthers := offsetsWithoutGroup(q.Queue)
		return func() {
			for name, offset := range offsets {
				p.checkAbandonedOffset(&q, name, offset, hasOthers)
			}
		}
	})
}

// offsetsWithoutGroup returns the stored offsets of no present group, by name. hasOthers means that the stream has
// readers outside the groups. Such a reader may own any of the offsets. offsetsWithoutGroup waits for the runner.
func offsetsWithoutGroup(q *broker.Queue) (offsets map[string]uint64, hasOthers bool) {
	stream := q.AsStream()
	records, _ := stream.TrackingRecords()
	offsets = map[string]uint64{}
	for _, r := range records {
		if r.Kind == chunk.Offset {
			offsets[r.Reference] = r.Value
		}
	}
	if len(offsets) == 0 {
		return nil, false
	}
	groups, members := stream.Groups()
	readers, others := stream.Readers()
	for _, n := range others {
		readers += n
	}
	for _, name := range groups {
		delete(offsets, name)
	}
	return offsets, readers > members
}

// storeIntervalFactor multiplies the threshold for an offset that may have a consumer. A client may store its offset
// only at long intervals.
const storeIntervalFactor = 10

func (p *pass) checkAbandonedOffset(q *examined, name string, offset uint64, hasOthers bool) {
	next := q.stats.Stream.Next
	if next-1 <= offset {
		return
	}
	since, long := p.lasts(q.subject(streamLag, name), offset)
	if !long || hasOthers && p.now.Sub(since) < storeIntervalFactor*p.threshold {
		return
	}
	why := fmt.Sprintf("The group has a stored offset, but has had no consumer for %s.", p.spanSince(since))
	if hasOthers {
		why = fmt.Sprintf("Its stored offset has not moved for %s. It has no consumer, or its consumer does not "+
			"store the offset.", p.spanSince(since))
	}
	p.reportQueue(streamLag, q, since, Finding{
		Group:   name,
		Problem: fmt.Sprintf("Group '%s' is %s behind the end of %s.", name, counted(next-1-offset, "message"), q),
		Cause:   why,
		Remedy: "Start the group's consumers. If the group is gone for good, remove its offset with " +
			"mqctl delete_tracking --name." + ignoreQueueHint,
		Commands: []string{mqctlIn(q.vhost, "list_stream_tracking", q.name)},
	})
}

// checkTopics looks for gaps among the partitions of topics. A restore or a migration fills them within the threshold.
func (p *pass) checkTopics(v *broker.VHost) {
	t := v.Table()
	for x := range t.Exchanges() {
		if x.SuperRouting() != exchange.RoutingKafka {
			continue
		}
		gap := slices.Index(broker.NumberedPartitions(t, x.Name), nil)
		if gap < 0 {
			continue
		}
		if since, long := p.lasts(subject{check: partitionMissing, vhost: v.Name, name: x.Name}, 0); long {
			p.report(partitionMissing, since, Finding{
				VHost: v.Name, Topic: x.Name,
				Problem: fmt.Sprintf("Topic '%s' in vhost '%s' lacks partition %d.", x.Name, v.Name, gap),
				Cause:   "Its stream was deleted or unbound. Kafka's clients wait for a leader of that partition.",
				Remedy: fmt.Sprintf("Restore the topic from a backup, which adds only the missing partitions. Or bind "+
					"a stream to the topic's exchange, with the key %d and that x-stream-partition-order.", gap),
				Commands: []string{mqctlIn(v.Name, "topic describe", x.Name)},
			})
		}
	}
}
