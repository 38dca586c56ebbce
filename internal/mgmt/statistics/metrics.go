package statistics

import "github.com/warrenmq/warren/internal/observability/stats"

// A Metric is a counter or a gauge with its name in the API. A second member, NAME_details, has the rate and samples.
type Metric struct {
	Field stats.Field

	name, details string
}

func metric(name string, f stats.Field) Metric { return Metric{f, name, name + "_details"} }

// The groups of metrics that responses have. Nobody may modify them.
var (
	QueueLengths = []Metric{
		metric("messages", stats.Messages), metric("messages_ready", stats.Ready),
		metric("messages_unacknowledged", stats.Unacked),
	}
	Retained = []Metric{metric("messages_retained", stats.Retained)} // Warren's own
	Traffic  = []Metric{metric("recv_oct", stats.ReadBytes), metric("send_oct", stats.WrittenBytes)}

	Publishes = []Metric{
		metric("publish", stats.Publish), metric("confirm", stats.Confirm),
		metric("return_unroutable", stats.ReturnUnroutable), metric("drop_unroutable", stats.DropUnroutable),
	}
	Deliveries = []Metric{
		metric("ack", stats.Ack), metric("deliver", stats.Deliver), metric("deliver_get", stats.DeliverGet),
		metric("deliver_no_ack", stats.DeliverNoAck), metric("get", stats.Get), metric("get_empty", stats.GetEmpty),
		metric("get_no_ack", stats.GetNoAck), metric("redeliver", stats.Redeliver),
	}
	// Warren's own: of a topic, and of the connections of a protocol.
	Throughput = []Metric{metric("publish", stats.Publish), metric("deliver_get", stats.DeliverGet)}
	ByProtocol = []Metric{metric("publish", stats.Publish), metric("deliver_get", stats.Sent)}

	Disk              = []Metric{metric("disk_reads", stats.DiskReads), metric("disk_writes", stats.DiskWrites)}
	QueuePublishes    = []Metric{metric("publish", stats.Publish)}
	Duplicates        = []Metric{metric("duplicates", stats.Duplicates)} // Warren's own
	ExchangePublishes = []Metric{metric("publish_in", stats.PublishIn), metric("publish_out", stats.PublishOut)}

	Churn = []Metric{
		metric("channel_closed", stats.ChannelsClosed), metric("channel_created", stats.ChannelsCreated),
		metric("connection_closed", stats.ConnectionsClosed), metric("connection_created", stats.ConnectionsCreated),
		metric("queue_created", stats.QueuesCreated), metric("queue_declared", stats.QueuesDeclared),
		metric("queue_deleted", stats.QueuesDeleted),
	}

	NodeGauges = []Metric{
		metric("mem_used", stats.MemoryUsed), metric("fd_used", stats.FilesUsed),
		metric("sockets_used", stats.SocketsUsed), metric("proc_used", stats.Goroutines),
		metric("disk_free", stats.DiskFree),
	}
	NodeCounters = []Metric{
		metric("gc_num", stats.Collections), metric("gc_bytes_reclaimed", stats.CollectedBytes),
		metric("context_switches", stats.ContextSwitches), metric("io_sync_count", stats.DiskSyncs),
		metric("io_write_count", stats.DiskCommits), metric("io_write_bytes", stats.DiskWrittenBytes),
		metric("msg_store_read_count", stats.DiskReads), metric("msg_store_write_count", stats.DiskWrites),
	}
)
