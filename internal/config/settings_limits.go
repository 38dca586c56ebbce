package config

import (
	"fmt"
	"math"
	"time"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// DefaultTransactionTimeout is the default of warren.transaction_timeout.
const DefaultTransactionTimeout = 24 * time.Hour

func protocolLimits() []Setting {
	return []Setting{
		{Key: "heartbeat", Default: "60",
			Doc: "Heartbeat interval in seconds, proposed to clients in connection.tune; 0 proposes none. " +
				"The value that the client returns applies.",
			Set: Seconds16(func(c *Config) *time.Duration { return &c.Heartbeat })},
		{Key: "frame_max", Default: "131072",
			Doc: "Maximum frame size in bytes, offered in connection.tune; at least 4096, or 0 for no limit.",
			Set: frameMax},
		{Key: "initial_frame_max", Default: "65536",
			Doc: "Maximum frame size in bytes before the login; at least 4096. " +
				"An OAuth 2 token must fit into one frame.",
			Set: Bytes(4096, 16<<20, func(c *Config) *int { return &c.InitialFrameMax })},
		{Key: "channel_max", Default: "2047", Live: true,
			Doc: "Maximum number of open channels per connection, offered in connection.tune; 0 is no limit.",
			Set: Limit(0, math.MaxUint16, func(c *Config) *uint16 { return &c.ChannelMax })},
		{Key: "max_channels_per_connection", Live: true,
			Doc: "The newer name of `channel_max`.",
			Set: Limit(0, math.MaxUint16, func(c *Config) *uint16 { return &c.ChannelMax })},
		{Key: "max_message_size", Default: "134217728",
			Doc: "Maximum size of a message body in bytes, up to 512 MiB. " +
				"Publishing a larger message closes the channel.",
			Set: Bytes(0, 512<<20, func(c *Config) *int64 { return &c.MaxMessageSize })},
		{Key: "consumer_timeout", Default: "1800000",
			Doc: "Milliseconds that a delivery may stay unacknowledged before its channel is closed; " +
				"`infinity` disables the timeout.",
			Set: orInfinity(duration(time.Millisecond, func(c *Config) *time.Duration { return &c.ConsumerTimeout }))},
		{Key: "warren.inbox_bytes", Default: "16MiB",
			Doc: "Bytes of published messages that may wait for a queue to process them (the queue's inbox). " +
				"Each message counts 512 bytes extra. " +
				"While the inbox is full, TCP backpressure slows down the queue's publishers.",
			Set: Bytes(4096, math.MaxInt64, func(c *Config) *int64 { return &c.InboxBytes })},
		{Key: "warren.transaction_timeout", Default: fmt.Sprint(DefaultTransactionTimeout.Hours(), "h"),
			Doc: "Timeout for undecided transactions of transactional messages: seconds, or a duration such as `2h`. " +
				"A commit or rollback is also remembered for at most this time.",
			Set: transactionTimeout},
		{Key: "warren.cache_bytes", Default: "64MiB",
			Doc: "Bytes of memory for the waiting messages of all queues. " +
				"When this cache is full, each queue keeps only a few messages at its head in memory, and the rest " +
				"on disk.",
			Set: Bytes(0, math.MaxInt64, func(c *Config) *int64 { return &c.CacheBytes })},
		{Key: "warren.outbox_bytes", Default: "1MiB",
			Doc: "Bytes of message bodies that may wait for a connection's socket. " +
				"Consumers without a prefetch limit get no further messages while this buffer is full.",
			Set: Bytes(4096, math.MaxInt64, func(c *Config) *int64 { return &c.OutboxBytes })},
		{Key: "warren.commit_delay", Default: "0",
			Doc: "Milliseconds, at most 20, that persistent messages may wait in order to share a write and a sync. " +
				"This saves CPU at low rates, but delays confirms by up to that time. " +
				"In a mirrored queue confirms and deliveries are delayed by up to twice that time. " +
				"Publishers that wait for each confirm are not delayed.",
			Set: Number(0, 20, func(c *Config) *int { return &c.CommitDelay })},
	}
}

func nodeLimits() []Setting {
	return []Setting{
		{Key: "connection_max", Default: "infinity", Live: true,
			Doc: "Maximum number of AMQP connections on this node; 0 allows none. " +
				"Further connections are refused with an error.",
			Set: connections(func(c *Config) *int { return &c.ConnectionMax })},
		{Key: "max_connections", Live: true,
			Doc: "The newer name of `connection_max`.",
			Set: connections(func(c *Config) *int { return &c.ConnectionMax })},
		{Key: "ranch_connection_max", Default: "infinity", Live: true,
			Doc: "Maximum number of AMQP sockets on this node, logged in or not; 0 allows none. " +
				"Further sockets are closed without an error.",
			Set: connections(func(c *Config) *int { return &c.SocketMax })},
		{Key: "vhost_max", Default: "infinity", Live: true,
			Doc: "Maximum number of vhosts.",
			Set: Limit(1, math.MaxInt32, func(c *Config) *int { return &c.VHostMax })},
		{Key: "cluster_queue_limit", Default: "infinity", Live: true,
			Doc: "Maximum number of queues in all vhosts. Imports of definitions may exceed it.",
			Set: Limit(1, math.MaxInt32, func(c *Config) *int { return &c.QueueMax })},
		{Key: "cluster_exchange_limit", Default: "infinity", Live: true,
			Doc: "Maximum number of exchanges in all vhosts, including the predeclared ones. " +
				"Imports of definitions may exceed it.",
			Set: Limit(1, math.MaxInt32, func(c *Config) *int { return &c.ExchangeMax })},
		{Key: "channel_max_per_node", Default: "infinity", Live: true,
			Doc: "Maximum number of open channels on this node.",
			Set: Limit(1, math.MaxInt32, func(c *Config) *int { return &c.ChannelMaxPerNode })},
		{Key: "consumer_max_per_channel", Default: "infinity", Live: true,
			Doc: "Maximum number of consumers per channel.",
			Set: Limit(1, math.MaxInt32, func(c *Config) *int { return &c.ConsumerMaxPerChannel })},
	}
}

// budget returns the setting for the size of a memory budget.
func budget(name, share, what string, field func(*Config) *float64) Setting {
	return Setting{Key: "warren.budget." + name, Default: share, Live: true,
		Doc: "Memory for " + what + ", as a fraction of the watermark; 0: no limit. See [limits](limits.md).",
		Set: ratio(0, 1, field)}
}

func resources() []Setting {
	return []Setting{
		{Key: "vm_memory_high_watermark.relative", Default: "0.4", Live: true,
			Doc: "Memory use at which publishers are blocked, as a fraction of the available memory. " +
				"The available memory is the machine's memory, or the cgroup's limit if that is lower.",
			Set: ratio(0, 1, func(c *Config) *float64 { return &c.MemoryHighWatermark })},
		{Key: "vm_memory_high_watermark.absolute", Live: true,
			Doc: "Memory use in bytes at which publishers are blocked, such as `2GB`. " +
				"Overrides the relative watermark.",
			Set: Bytes(0, math.MaxInt64, func(c *Config) *int64 { return &c.MemoryHighWatermarkAbsolute })},
		budget("definitions", "0.2", "queues, exchanges, bindings, policies and parameters",
			func(c *Config) *float64 { return &c.Budgets.Definitions }),
		budget("connections", "0.25", "connections, channels, consumers and open AMQP transactions",
			func(c *Config) *float64 { return &c.Budgets.Connections }),
		budget("buffers", "0.15", "incomplete messages from clients and unsent output to clients",
			func(c *Config) *float64 { return &c.Budgets.Buffers }),
		budget("messages", "0.3", "unacknowledged messages, on top of `warren.cache_bytes`",
			func(c *Config) *float64 { return &c.Budgets.Messages }),
		budget("timers", "0.1", "the due times of delayed, expiring and retried messages",
			func(c *Config) *float64 { return &c.Budgets.Timers }),
		budget("tracking", "0.25", "stored offsets, publishing and deduplication ids, and MQTT's wills and sessions",
			func(c *Config) *float64 { return &c.Budgets.Tracking }),
		budget("transactions", "0.25", "undecided transactions and remembered decisions",
			func(c *Config) *float64 { return &c.Budgets.Transactions }),
		budget("retained", "0.25", "MQTT's retained messages",
			func(c *Config) *float64 { return &c.Budgets.Retained }),
		{Key: "total_memory_available_override_value", Live: true,
			Doc: "Available memory in bytes, if it differs from what the system reports.",
			Set: ifKnown(Bytes(1, math.MaxInt64, func(c *Config) *int64 { return &c.TotalMemory }))},
		{Key: "disk_free_limit.absolute", Default: "50MB", Live: true,
			Doc: "Free disk space of the data directory in bytes, below which publishers are blocked.",
			Set: Bytes(0, math.MaxInt64, func(c *Config) *int64 { return &c.DiskFreeLimit })},
		{Key: "disk_free_limit.relative", Live: true,
			Doc: "The free disk space limit as a multiple of the available memory, such as `1.0`. " +
				"Overrides `disk_free_limit.absolute`.",
			Set: ratio(0, 100, func(c *Config) *float64 { return &c.DiskFreeLimitRelative })},
		{Key: "warren.scrub_interval", Default: "168h",
			Doc: "Time between the starts of the scrubber's passes: seconds, or a duration such as `24h`. " +
				"A pass reads all stored messages, compares their copies and repairs damaged copies. " +
				"`0` turns the background passes off.",
			Set: duration(time.Second, func(c *Config) *time.Duration { return &c.ScrubInterval })},
		{Key: "warren.scrub_cpu_percent", Default: "2",
			Doc: "Percent of one core that the scrubber may use in the background. " +
				"Time spent waiting for the disk counts too.",
			Set: ratio(0.01, 100, func(c *Config) *float64 { return &c.ScrubCPUPercent })},
	}
}

// transactionTimeout refuses 0, which elsewhere means that there is no limit.
func transactionTimeout(c *Config, _, value string) error {
	err := duration(time.Second, func(c *Config) *time.Duration { return &c.TransactionTimeout })(c, "", value)
	if c.TransactionTimeout < time.Millisecond {
		return fmt.Errorf("%q is not a time of at least a millisecond", value)
	}
	return err
}

// frameMax accepts 0, or at least the protocol's frame-min-size. Spec: 4.2.3.
func frameMax(c *Config, _, value string) error {
	if n, err := term.ParseBytes(value); err == nil && n == 0 {
		c.FrameMax = 0
		return nil
	}
	return Bytes(4096, math.MaxUint32, func(c *Config) *uint32 { return &c.FrameMax })(c, "", value)
}
