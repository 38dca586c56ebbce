package metrics

import (
	"time"

	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/observability/stats/process"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
)

// A snapshot is the state of the node at the time of a scrape.
type snapshot struct {
	node       stats.Snapshot
	protocols  []totals.ProtocolTotals // the parts of node
	stream     *stats.Values           // in protocols
	onChannels stats.Values            // the sum of the other protocols
	types      [queue.Types]stats.Snapshot
	rare       totals.Rare
	resources  alarm.Resources
	process    process.Usage
	log        store.Stats
	syncs      uint64
	syncTime   time.Duration
	uptime     time.Duration
	census
}

func (h *Handler) snapshot() *snapshot {
	b := h.opt.Broker
	s := &snapshot{node: b.Totals.Snapshot(), rare: b.Totals.Rare(),
		resources: b.Alarms.Resources(), process: process.Read(), uptime: time.Since(process.Started)}
	for t := range s.types {
		s.types[t] = b.Totals.OfType(queue.Type(t))
	}
	s.protocols = b.Totals.ByProtocol()
	for i := range s.protocols {
		if p := &s.protocols[i]; p.Label == totals.LabelStream {
			s.stream = &p.Values
		} else {
			s.onChannels.Add(&p.Values)
		}
	}
	s.types[queue.Stream].Values[stats.DeliverNoAck] = 0 // these deliveries are in s.stream
	if h.opt.Log != nil {
		s.log = h.opt.Log.Stats()
	}
	_, n, sum := b.Totals.SyncTimes.Read()
	s.syncs, s.syncTime = n, time.Duration(sum)*time.Microsecond
	return s
}

func (s *snapshot) channels() float64 {
	return float64(s.node.Values[stats.ChannelsCreated] - s.node.Values[stats.ChannelsClosed])
}

func (s *snapshot) connections() float64 {
	return float64(s.node.Values[stats.ConnectionsCreated] - s.node.Values[stats.ConnectionsClosed])
}

// meanSync returns the average duration of a sync in seconds.
func (s *snapshot) meanSync() float64 {
	if s.syncs == 0 {
		return 0
	}
	return s.syncTime.Seconds() / float64(s.syncs)
}
