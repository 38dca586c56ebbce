package metrics

import (
	"slices"

	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// A group is a set of families that /metrics/detailed returns together. The names of groups and families are
// RabbitMQ's.
type group struct {
	name     string
	of       object
	families []family
}

// An object is the type of object that a group's families describe. The families have a value for each object, or one
// total for the node.
type object uint8

const (
	node object = iota
	queues
	exchanges
	channels
	connections
	readers // consumers of streams
	objects // number of types
)

// A family is one metric. Its value is a field of an object's counters, unless node or each is set.
type family struct {
	name   string // without prefix
	kind   string
	help   string
	field  stats.Field
	node   func(*snapshot) float64 // the node's total; nil: the field
	each   func(*row) float64      // the value of one object; nil: the field
	only   func(*row) bool         // selects the objects that have a value; nil: all objects
	own    bool                    // not in RabbitMQ
	summed bool                    // the node's total is the sum over all objects, computed in each scrape

	highest bool  // with summed: the highest value instead of the sum
	noTotal bool  // the family has values for single objects only
	scope   scope // of a family for queues
}

// value returns the value of an object in the family's scope.
func (f *family) value(r *row) float64 {
	if f.each != nil {
		return f.each(r)
	}
	return float64(r.Get(f.field))
}

// shows reports whether an object in the family's scope has a value.
func (f *family) shows(r *row) bool { return f.only == nil || f.only(r) }

// A scope selects the queues that have a value in a family.
type scope uint8

const (
	allQueues scope = iota
	onlyStreams
	noStreams
)

func (s scope) covers(t queue.Type) bool {
	return s == allQueues || (s == onlyStreams) == (t == queue.Stream)
}

// backlog marks families about waiting messages, which streams lack.
func backlog(families []family) []family {
	for i := range families {
		families[i].scope = noStreams
	}
	return families
}

// fullName returns the name with its prefix: the given prefix, or warren_ for Warren's own families.
func (f *family) fullName(prefix string) string {
	if f.own {
		return "warren_" + f.name
	}
	return prefix + f.name
}

const (
	Gauge   = "gauge"
	Counter = "counter"
)

var groups = []group{
	{"connection_churn_metrics", node, []family{
		{name: "connections_opened_total", kind: Counter,
			help: "Connections that have opened a vhost.", field: stats.ConnectionsCreated},
		{name: "connections_closed_total", kind: Counter,
			help: "Connections that have ended.", field: stats.ConnectionsClosed},
		{name: "channels_opened_total", kind: Counter, help: "Channels opened.", field: stats.ChannelsCreated},
		{name: "channels_closed_total", kind: Counter, help: "Channels closed.", field: stats.ChannelsClosed},
		{name: "queues_declared_total", kind: Counter,
			help: "Declarations of queues, of those that existed too.", field: stats.QueuesDeclared},
		{name: "queues_created_total", kind: Counter, help: "Queues created.", field: stats.QueuesCreated},
		{name: "queues_deleted_total", kind: Counter, help: "Queues deleted.", field: stats.QueuesDeleted},
	}},
	{"node_coarse_metrics", node, []family{
		{name: "process_open_fds", kind: Gauge, help: "Open file descriptors.",
			node: func(s *snapshot) float64 { return float64(s.process.Files) }},
		{name: "process_open_tcp_sockets", kind: Gauge, help: "Open connections.", node: (*snapshot).connections},
		{name: "process_resident_memory_bytes", kind: Gauge,
			help: "Memory in use, as the memory alarm counts it: without garbage.",
			node: func(s *snapshot) float64 { return float64(s.resources.MemoryUsed) }},
		{name: "disk_space_available_bytes", kind: Gauge, help: "Free space on the disk of the data directory.",
			node: func(s *snapshot) float64 { return float64(s.resources.DiskFree) }},
	}},
	{"node_metrics", node, []family{
		{name: "process_max_fds", kind: Gauge, help: "File descriptors that may be open.",
			node: func(s *snapshot) float64 { return float64(s.process.FileLimit) }},
		{name: "process_max_tcp_sockets", kind: Gauge, help: "TCP sockets that may be open.",
			node: func(s *snapshot) float64 { return float64(s.process.FileLimit) }},
		{name: "resident_memory_limit_bytes", kind: Gauge,
			help: "Memory above which publishers are blocked; 0: no limit.",
			node: func(s *snapshot) float64 { return float64(s.resources.MemoryLimit) }},
		{name: "disk_space_available_limit_bytes", kind: Gauge, help: "Free space below which publishers are blocked.",
			node: func(s *snapshot) float64 { return float64(s.resources.DiskLimit) }},
		{name: "erlang_uptime_seconds", kind: Gauge,
			help: "Time since the node was started. Warren is not written in Erlang; dashboards ask for this name.",
			node: func(s *snapshot) float64 { return s.uptime.Seconds() }},
	}},
	{"node_persister_metrics", node, []family{
		{name: "io_write_ops_total", kind: Counter, help: "Writes to the message log.",
			node: func(s *snapshot) float64 { return float64(s.log.Commits) }},
		{name: "io_write_bytes_total", kind: Counter, help: "Bytes written to the message log.",
			node: func(s *snapshot) float64 {
				return float64(s.log.WrittenBytes + s.log.MovedBytes + s.log.FooterBytes)
			}},
		{name: "io_sync_ops_total", kind: Counter, help: "Syncs of the message log.",
			node: func(s *snapshot) float64 { return float64(s.log.Syncs) }},
		{name: "io_sync_time_seconds_total", kind: Counter, help: "Time that syncs of the message log took.",
			node: func(s *snapshot) float64 { return s.syncTime.Seconds() }},
		{name: "msg_store_read_total", kind: Counter,
			help: "Messages read back from the message log.", field: stats.DiskReads},
		{name: "msg_store_write_total", kind: Counter,
			help: "Messages given to the message log.", field: stats.DiskWrites},
	}},
	{"ra_metrics", node, append(
		raft("raft_term_total", "raft_log_last_written_index", "raft_log_commit_index",
			"raft_log_snapshot_index", "raft_entry_commit_latency_seconds"),
		// since 4.2
		raft("raft_term", "raft_last_written_index", "raft_commit_index",
			"raft_snapshot_index", "raft_commit_latency_seconds")...,
	)},
	{"queue_coarse_metrics", queues, []family{
		{name: "queue_messages_ready", kind: Gauge, help: "Messages that wait for a consumer.", field: stats.Ready},
		{name: "queue_messages_unacked", kind: Gauge,
			help: "Messages delivered and not yet acknowledged.", field: stats.Unacked},
		{name: "queue_messages", kind: Gauge, help: "Messages, ready and unacknowledged.", field: stats.Messages},
	}},
	{"queue_consumer_count", queues, []family{consumers}},
	{"queue_metrics", queues, append(backlog([]family{
		{name: "queue_consumer_capacity", kind: Gauge,
			help:   "Share of the last 5 seconds in which a consumer could take a message.",
			summed: true, each: func(r *row) float64 { return r.capacity }},
		{name: "queue_consumer_utilisation", kind: Gauge, help: "The same as queue_consumer_capacity.",
			summed: true, each: func(r *row) float64 { return r.capacity }},
		{name: "queue_messages_ram", kind: Gauge, help: "Messages in memory.",
			node: fields(stats.InMemory, stats.Unacked), each: each(stats.InMemory, stats.Unacked)},
		{name: "queue_messages_ram_bytes", kind: Gauge, help: "Bytes of the bodies of messages in memory.",
			node: fields(stats.InMemoryBytes, stats.UnackedBytes), each: each(stats.InMemoryBytes, stats.UnackedBytes)},
		{name: "queue_messages_ready_ram", kind: Gauge, help: "Ready messages in memory.", field: stats.InMemory},
		{name: "queue_messages_unacked_ram", kind: Gauge,
			help: "Unacknowledged messages in memory: all of them.", field: stats.Unacked},
		{name: "queue_messages_persistent", kind: Gauge, help: "Messages that a restart keeps.",
			summed: true, each: func(r *row) float64 { return float64(r.persistent) }},
		{name: "queue_messages_persistent_bytes", kind: Gauge, help: "Bytes of their bodies.",
			summed: true, each: func(r *row) float64 { return float64(r.persistentBytes) }},
		{name: "queue_messages_bytes", kind: Gauge, help: "Bytes of the bodies of all messages.",
			node: fields(stats.ReadyBytes, stats.UnackedBytes), each: each(stats.ReadyBytes, stats.UnackedBytes)},
		{name: "queue_messages_ready_bytes", kind: Gauge,
			help: "Bytes of the bodies of ready messages.", field: stats.ReadyBytes},
		{name: "queue_messages_unacked_bytes", kind: Gauge,
			help: "Bytes of the bodies of unacknowledged messages.", field: stats.UnackedBytes},
		{name: "queue_messages_paged_out", kind: Gauge, help: "Messages that are on disk only.",
			node: func(s *snapshot) float64 { return pagedOut(&s.node.Values) - s.retained() },
			each: func(r *row) float64 { return pagedOut(&r.Values) }},
		{name: "queue_messages_paged_out_bytes", kind: Gauge,
			help: "Bytes of the bodies of messages that are on disk only.",
			node: func(s *snapshot) float64 { return pagedOutBytes(&s.node.Values) },
			each: func(r *row) float64 { return pagedOutBytes(&r.Values) }},
	}), consumers, segments,
		family{name: "queue_disk_reads_total", kind: Counter,
			help: "Messages read back from disk.", field: stats.DiskReads},
		family{name: "queue_disk_writes_total", kind: Counter,
			help: "Messages written to disk.", field: stats.DiskWrites},
	)},
	{"queue_delivery_metrics", queues, deliveries("queue")},
	// By queue only: RabbitMQ's labels would need a counter for each combination with a channel and an exchange.
	{"channel_queue_exchange_metrics", queues, []family{
		{name: "queue_messages_published_total", kind: Counter, help: "Messages that came to queues, dead letters too.",
			node: published, field: stats.Publish},
	}},
	{"warren_queue_metrics", queues, slices.Concat([]family{
		{own: true, name: "queue_oldest_message_age_seconds", kind: Gauge, scope: noStreams,
			help: "How long the message has been waiting that waits longest; 0 if none waits.",
			node: func(s *snapshot) float64 { return age(s.oldest) },
			each: func(r *row) float64 { return age(r.stats.Oldest) }},
		{own: true, name: "queue_disk_bytes", kind: Gauge, help: "What messages take on disk.", field: stats.DiskBytes},
		{own: true, name: "queue_messages_published_total", kind: Counter,
			help: "The same as rabbitmq_queue_messages_published_total.",
			node: published, field: stats.Publish},
		{own: true, name: "queue_messages_dead_total", kind: Counter,
			help: "Messages that died in queues, whether they were dead-lettered or dropped.",
			node: fields(dead...), each: each(dead...)},
	}, deadLetterFamilies(), keyAndIDFamilies, progressFamilies)},
	{"warren_stream_metrics", queues, streamFamilies},
	{"warren_stream_consumer_metrics", readers, readerFamilies},
	{"exchange_metrics", exchanges, []family{
		{name: "exchange_messages_published_total", kind: Counter,
			help: "Messages published to the exchange.", field: stats.PublishIn},
	}},
	{"warren_exchange_metrics", exchanges, exchangeFamilies},
	{"channel_metrics", channels, []family{
		{name: "channel_consumers", kind: Gauge, help: "Consumers of the channel.", field: stats.Consumers},
		{name: "channel_messages_unacked", kind: Gauge,
			help: "Messages delivered on the channel and not yet acknowledged.", field: stats.Unacked},
		{name: "channel_messages_unconfirmed", kind: Gauge,
			help: "Messages published and not yet confirmed.", field: stats.Unconfirmed},
		{name: "channel_messages_uncommitted", kind: Gauge,
			help: "Messages published in a transaction that is not committed.", field: stats.Uncommitted},
		{name: "channel_acks_uncommitted", kind: Gauge,
			help: "Acknowledgements in a transaction that is not committed.", field: stats.UncommittedAcks},
		{name: "consumer_prefetch", kind: Gauge,
			help:   "Unacknowledged messages that each consumer to come may have; 0: no limit.",
			summed: true, each: func(r *row) float64 { return float64(r.prefetch) }},
		{name: "channel_prefetch", kind: Gauge,
			help:   "Unacknowledged messages that the channel's consumers may have together; 0: no limit.",
			summed: true, each: func(r *row) float64 { return float64(r.sharedPrefetch) }},
	}},
	{"channel_exchange_metrics", channels, []family{
		{name: "channel_messages_published_total", kind: Counter, help: "Messages published.", field: stats.Publish},
		{name: "channel_messages_confirmed_total", kind: Counter,
			help: "Messages published and confirmed.", field: stats.Confirm},
		{name: "channel_messages_unroutable_returned_total", kind: Counter,
			help: "Mandatory messages that no queue wanted, sent back.", field: stats.ReturnUnroutable},
		{name: "channel_messages_unroutable_dropped_total", kind: Counter,
			help: "Messages that no queue wanted, dropped.", field: stats.DropUnroutable},
	}},
	{"channel_queue_metrics", channels, deliveries("channel")},
	{"connection_coarse_metrics", connections, []family{
		{name: "connection_incoming_bytes_total", kind: Counter, help: "Bytes received.", field: stats.ReadBytes},
		{name: "connection_outgoing_bytes_total", kind: Counter, help: "Bytes sent.", field: stats.WrittenBytes},
	}},
	{"connection_metrics", connections, []family{
		{name: "connection_incoming_packets_total", kind: Counter, help: "Reads from the socket.", field: stats.Reads},
		{name: "connection_outgoing_packets_total", kind: Counter, help: "Writes to the socket.", field: stats.Writes},
		{name: "connection_channels", kind: Gauge, help: "Open channels.", node: (*snapshot).channels,
			each: func(r *row) float64 { return float64(r.channels) }},
	}},
}

var consumers = family{name: "queue_consumers", kind: Gauge, help: "Consumers.", field: stats.Consumers}

// deliveries returns the families for messages delivered to clients, from queues or on channels.
func deliveries(of string) []family {
	return []family{
		{name: of + "_get_ack_total", kind: Counter,
			help: "Messages fetched with basic.get, to be acknowledged.", field: stats.Get},
		{name: of + "_get_total", kind: Counter,
			help: "Messages fetched with basic.get without acknowledgement.", field: stats.GetNoAck},
		{name: of + "_get_empty_total", kind: Counter,
			help: "Times that basic.get found nothing.", field: stats.GetEmpty},
		{name: of + "_messages_delivered_ack_total", kind: Counter,
			help: "Messages delivered to consumers, to be acknowledged.", field: stats.Deliver},
		{name: of + "_messages_delivered_total", kind: Counter,
			help: "Messages delivered to consumers without acknowledgement.", field: stats.DeliverNoAck},
		{name: of + "_messages_redelivered_total", kind: Counter,
			help: "Deliveries of messages that had been delivered before.", field: stats.Redeliver},
		{name: of + "_messages_acked_total", kind: Counter, help: "Messages acknowledged.", field: stats.Ack},
	}
}

// raft returns the families for RabbitMQ's quorum queues. In Warren these families describe the message log, which
// makes the messages of quorum queues durable. They count the messages that were written, that are durable, and that
// need not be kept any more.
func raft(term, written, committed, settled, latency string) []family {
	return []family{
		{name: term, kind: Gauge, help: "Changes of leadership: none on a single node.", node: none},
		{name: written, kind: Gauge, help: "Messages given to the message log.", field: stats.DiskWrites},
		{name: committed, kind: Gauge, help: "Messages that are safe on disk, or were done with before.",
			node: func(s *snapshot) float64 { return float64(s.log.Messages + s.log.Elided) }},
		{name: settled, kind: Gauge, help: "Messages that the message log need not keep any more.",
			node: func(s *snapshot) float64 {
				return float64(max(0, s.node.Values[stats.DiskWrites]-s.node.Get(stats.Messages)))
			}},
		{name: latency, kind: Gauge, help: "Time that a sync of the message log takes, on average.",
			node: (*snapshot).meanSync},
	}
}

// dead are the counters of dead-lettered messages.
var dead = []stats.Field{stats.DeadLetteredRejected, stats.DeadLetteredExpired,
	stats.DeadLetteredMaxLen, stats.DeadLetteredDeliveryLimit, stats.DeadLetteredUndecided,
	stats.DroppedRejected, stats.DroppedExpired, stats.DroppedMaxLen, stats.DroppedDeliveryLimit,
	stats.DroppedUndecided}

func none(*snapshot) float64 { return 0 }

func published(s *snapshot) float64 {
	var n int64
	for t := range s.types {
		n += s.types[t].Values[stats.Publish]
	}
	return float64(n)
}

// fields returns a function for the sum of the given counters of the node. each does the same for an object.
func fields(f ...stats.Field) func(*snapshot) float64 {
	return func(s *snapshot) float64 { return sum(&s.node.Values, f) }
}

func each(f ...stats.Field) func(*row) float64 {
	return func(r *row) float64 { return sum(&r.Values, f) }
}

func sum(v *stats.Values, f []stats.Field) float64 {
	var n int64
	for _, f := range f {
		n += v[f]
	}
	return float64(n)
}

func pagedOut(v *stats.Values) float64 { return float64(v[stats.Ready] - v[stats.InMemory]) }

func pagedOutBytes(v *stats.Values) float64 {
	return float64(v[stats.ReadyBytes] - v[stats.InMemoryBytes])
}
