package node

import (
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/broker/pools"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/machine/heap"
	"github.com/warrenmq/warren/internal/protocol/plugin"
)

// setLimits applies the configured resource limits to the broker.
func (n *Node) setLimits(cfg *config.Config) {
	total := cfg.TotalMemory
	if total == 0 {
		total = heap.Available()
	}
	n.broker.SetNodeLimits(quota.NodeLimits{VHosts: cfg.VHostMax, Queues: cfg.QueueMax, Exchanges: cfg.ExchangeMax,
		Connections: cfg.ConnectionMax})
	for _, p := range plugin.All() {
		if p.Configure != nil {
			p.Configure(n.broker, cfg)
		}
	}
	if n.machine.AwaitIdle != nil {
		n.broker.Pools.Streams.Scheduler.Start(n.machine.AwaitIdle)
	}
	b := cfg.Budgets
	n.broker.Pools.SetShares(pools.Shares{Definitions: b.Definitions, Connections: b.Connections, Buffers: b.Buffers,
		Messages: b.Messages, Timers: b.Timers, Tracking: b.Tracking, Transactions: b.Transactions,
		Retained: b.Retained, CacheBytes: cfg.CacheBytes})
	a := &n.broker.Alarms
	a.SetTotalMemory(total)
	memory := alarm.Limit{Relative: cfg.MemoryHighWatermark}
	if cfg.MemoryHighWatermarkAbsolute > 0 {
		memory = alarm.Limit{Absolute: cfg.MemoryHighWatermarkAbsolute}
	}
	a.SetMemoryLimit(memory)
	n.preauth.SetAccount(n.broker.Pools.Preauth)
	disk := alarm.Limit{Absolute: cfg.DiskFreeLimit}
	if cfg.DiskFreeLimitRelative > 0 {
		disk = alarm.Limit{Relative: cfg.DiskFreeLimitRelative}
	}
	a.SetDiskLimit(disk)
}
