package node

import (
	"time"

	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/observability/stats/process"
)

// untilNextInterval returns how long it is until the next interval of the statistics begins.
func untilNextInterval(now time.Time) time.Duration {
	return (stats.TickAt(now) + 1).Time().Sub(now)
}

// gauges measures the node's use of the machine's resources.
func (n *Node) gauges() *stats.Values {
	u := process.Read()
	r := n.broker.Alarms.Resources()
	v := &stats.Values{
		stats.MemoryUsed: r.MemoryUsed, stats.DiskFree: r.DiskFree, stats.FilesUsed: int64(u.Files),
		stats.SocketsUsed: int64(n.transport.Connections() + len(n.ports())), stats.Goroutines: int64(u.Goroutines),
		stats.Collections: u.Collections, stats.CollectedBytes: u.Collected, stats.ContextSwitches: u.ContextSwitches,
	}
	if n.store != nil {
		st := n.store.Stats()
		v[stats.DiskSyncs], v[stats.DiskCommits] = int64(st.Syncs), int64(st.Commits)
		v[stats.DiskWrittenBytes] = int64(st.WrittenBytes + st.MovedBytes + st.FooterBytes)
	}
	return v
}
