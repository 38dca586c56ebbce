package metrics

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/internal/stats/process"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A snapshot is the state of the node at the time of a scrape.
type snapshot struct {
	node          stats.Snapshot
	protocols     []broker.ProtocolTotals // the parts of node
	amqp, stream  *stats.Values           // in protocols
	types         [queue.Types]stats.Snapshot
	missed        broker.Missed
	queueCounters broker.QueueCounters
	resources     alarm.Resources
	process       process.Usage
	log           store.Stats
	syncs         uint64
	syncTime      time.Duration
	uptime        time.Duration
	queues        int
	oldest        int64 // arrival of the message that has waited longest, in Unix milliseconds; 0: none waits
}

func (h *Handler) snapshot() *snapshot {
	b := h.opt.Broker
	l := &snapshot{node: b.Statistics(), missed: b.Missed(), queueCounters: b.QueueCounters(), resources: b.Alarms.Resources(),
		process: process.Read(), uptime: time.Since(process.Started)}
	for t := range l.types {
		l.types[t] = b.StatisticsOfType(queue.Type(t))
	}
	l.protocols = b.ByProtocol()
	l.amqp, l.stream = l.totalsOf(broker.LabelAMQP), l.totalsOf(broker.LabelStream)
	l.types[queue.Stream].Values[stats.DeliverNoAck] = 0 // these deliveries are in l.stream
	if h.opt.Log != nil {
		l.log = h.opt.Log.Stats()
	}
	_, n, sum := b.SyncTimes().Read()
	l.syncs, l.syncTime = n, time.Duration(sum)*time.Microsecond
	return l
}

// totalsOf returns the totals of a protocol that the broker always lists.
func (l *snapshot) totalsOf(label string) *stats.Values {
	i := slices.IndexFunc(l.protocols, func(p broker.ProtocolTotals) bool { return p.Label == label })
	return &l.protocols[i].Values
}

// countReaders divides the consumers of streams by protocol. A stream counts its consumers on its leader, regardless of
// their protocol. So the consumers are counted again here, on the nodes that they are connected to.
func (l *snapshot) countReaders(amqp, stream int64) {
	l.amqp[stats.Consumers] = amqp + max(0, l.amqp[stats.Consumers]-l.types[queue.Stream].Values[stats.Consumers])
	l.stream[stats.Consumers] = stream
}

func (l *snapshot) channels() float64 {
	return float64(l.node.Values[stats.ChannelsCreated] - l.node.Values[stats.ChannelsClosed])
}

func (l *snapshot) connections() float64 {
	return float64(l.node.Values[stats.ConnectionsCreated] - l.node.Values[stats.ConnectionsClosed])
}

// meanSync returns the average duration of a sync in seconds.
func (l *snapshot) meanSync() float64 {
	if l.syncs == 0 {
		return 0
	}
	return l.syncTime.Seconds() / float64(l.syncs)
}
