package queues

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// writeKeysAndIDs writes the columns about order by key and deduplication, for a queue that uses these features. The
// columns are Warren's own.
func writeKeysAndIDs(e *view.Encoder, q *broker.Queue, st *queue.Stats) {
	if g := q.Resolved().Grouping(); g != (queue.Grouping{}) {
		writeGrouping(e, &g)
		e.Int("keys_in_use", int64(st.Keys))
		e.Int("messages_held_back", int64(st.HeldBack)) // included in messages_ready
	}
	if q.Resolved().Deduplicates() {
		e.Int("deduplication_ids", int64(st.IDs))
	}
	if st.Producers > 0 {
		e.Int("deduplication_producers", int64(st.Producers))
	}
}

func writeGrouping(e *view.Encoder, g *queue.Grouping) {
	if !e.Object("message_group") {
		return
	}
	key, retry := g.Header, "hold"
	if g.RoutingKey {
		key = "routing_key"
	}
	if g.RetryPass {
		retry = "pass"
	}
	e.String("key", key)
	e.Int("in_flight", int64(g.InFlight))
	e.String("retry", retry)
	e.End()
}

// messageStats are the groups of metrics in a queue's message_stats.
var messageStats = [][]statistics.Metric{
	statistics.QueuePublishes, statistics.Deliveries, statistics.Disk, statistics.Duplicates,
}

// queueOverhead is the approximate memory of a queue without its messages, in bytes.
const queueOverhead = 2 << 10

func writeQueue(r *rest.Request, e *view.Encoder, q *broker.Queue) {
	if e.Single() && r.Stats.Enabled {
		writeSortColumns(r, e, q)
		if e.Found() {
			return
		}
	}
	writeDefinition(r, e, q)
	writeLeaderColumns(r, e, q)
}

// writeDefinition writes the columns of a queue that every node knows.
func writeDefinition(r *rest.Request, e *view.Encoder, q *broker.Queue) {
	cfg, rules, at := q.Config(), q.Effective(), r.Copies(q)
	e.Table("arguments", sortedArgs(cfg.Args))
	e.Bool("auto_delete", cfg.AutoDelete)
	e.Bool("durable", cfg.Durable)
	e.Bool("exclusive", cfg.Exclusive)
	e.String("name", cfg.Name)
	e.String("node", at.Home())
	e.String("type", cfg.Type.String())
	e.String("vhost", cfg.VHost)
	e.String("state", at.State())
	if at.Copying && cfg.Type != queue.Stream {
		e.Int("sync_messages", int64(at.Copied))
	}
	if cfg.Type.Replicated() || r.Cluster() != nil {
		e.String("leader", at.Leader)
		e.Strings("members", at.Members())
		e.Strings("online", at.Online())
	}
	if !r.Stats.Enabled {
		if rules.User != nil {
			e.String("policy", rules.User.Name)
		}
		return
	}
	writePolicyName(e, "policy", rules.User)
	writePolicyName(e, "operator_policy", rules.Operator)
	e.Map("effective_policy_definition", rules.Definition)
	writeMirrorState(e, cfg.Type, at)
	if name, host, port := q.Connection(); name != "" && e.Object("owner_pid_details") {
		e.String("name", name)
		e.String("peer_host", host)
		e.Int("peer_port", int64(port))
		e.End()
	}
	writeSubscription(r, e, q)
}

// writeLeaderColumns writes the columns that only the queue's leader knows, as far as the request may have them.
func writeLeaderColumns(r *rest.Request, e *view.Encoder, q *broker.Queue) {
	if _, isPartition := q.PartitionIndex(); isPartition {
		e.Members(progressOf(q))
	}
	if r.Stats.Enabled {
		writeQueueStats(r, e, q)
	} else if st := q.StatsSnapshot(); r.Stats.QueueTotals && !st.Proxied {
		e.Int("messages", int64(st.Ready+st.Unacked))
		e.Int("messages_ready", int64(st.Ready))
		e.Int("messages_unacknowledged", int64(st.Unacked))
	}
}

// writeMirrorState writes the state of a queue's copies on other nodes.
func writeMirrorState(e *view.Encoder, kind queue.Type, at rest.Copies) {
	if n := len(at.Mirrors) - len(at.Running(at.InSync)); n > 0 {
		e.Int("mirrors_behind", int64(n)) // Warren's own: mirrors that are down or lack messages
	}
	if len(at.Awaited) > 0 {
		e.Strings("waits_for", at.Awaited) // Warren's own: the only nodes that have all messages
	}
	switch {
	case kind == queue.Stream, kind == queue.Quorum: // these have only members and online
	case len(at.Mirrors) == 0:
		e.Null("recoverable_slaves")
	default:
		e.Strings("recoverable_slaves", at.Mirrors)
		e.Strings("slave_nodes", at.Running(at.Mirrors))
		e.Strings("synchronised_slave_nodes", at.Running(at.InSync))
	}
}

// writeQueueStats is writeLeaderColumns with statistics.
func writeQueueStats(r *rest.Request, e *view.Encoder, q *broker.Queue) {
	st := q.StatsSnapshot()
	if st.Proxied { // the leader does not answer
		return
	}
	e.Int("consumers", int64(st.Consumers))
	e.Int("message_bytes_disk", st.DiskBytes) // Warren's own: including headers, and messages that are in memory too
	l := q.Statistics(&st)
	if q.IsStream() {
		writeStream(r, e, q, &st)
	} else {
		writeBacklog(e, q, &st, &l)
		writeDeadLetters(e, q, &st.DeadLetters)
		writeKeysAndIDs(e, q, &st)
		writeRetained(e, q, &st)
	}
	if n := st.Counters.Examined; n > 0 {
		e.Int("selector_evaluations", int64(n)) // Warren's own
	}
	statistics.WriteIdle(e, &l)
	statistics.Write(e, &l, r.Stats.Lengths, statistics.QueueLengths)
	r.Stats.WriteMessageStats(e, &l, messageStats...)
}

// writeBacklog writes the columns about waiting messages and their consumers, which streams lack.
func writeBacklog(e *view.Encoder, q *broker.Queue, st *queue.Stats, l *stats.Snapshot) {
	e.StringOrNull("exclusive_consumer_tag", st.ExclusiveTag)
	e.StringOrNull("single_active_consumer_tag", st.ActiveTag)
	if st.Timestamp != 0 {
		e.Int("head_message_timestamp", int64(st.Timestamp))
	} else {
		e.Null("head_message_timestamp")
	}
	if st.Oldest != 0 {
		e.Int("oldest_message_age", oldestAge(st)) // Warren's own
	}
	held, heldBytes := int64(st.Unacked-st.Waiting), st.UnackedBytes-st.WaitingBytes // delivered: in memory
	e.Int("memory", queueOverhead+st.InMemoryBytes+heldBytes)
	e.Int("message_bytes", st.ReadyBytes+st.UnackedBytes)
	e.Int("message_bytes_paged_out", st.ReadyBytes-st.InMemoryBytes)
	e.Int("message_bytes_ram", st.InMemoryBytes+heldBytes)
	e.Int("message_bytes_ready", st.ReadyBytes)
	e.Int("message_bytes_unacknowledged", st.UnackedBytes)
	e.Int("messages_paged_out", int64(st.Ready-st.InMemory))
	e.Int("messages_ram", int64(st.InMemory)+held)
	e.Int("messages_ready_ram", int64(st.InMemory))
	e.Int("messages_unacknowledged_ram", held)
	if st.Waiting > 0 {
		e.Int("messages_delayed", int64(st.Waiting)) // included in messages_unacknowledged
	}
	persistent, persistentBytes := q.Persistent()
	e.Int("messages_persistent", int64(persistent))
	e.Int("message_bytes_persistent", persistentBytes)
	capacity := totals.Capacity(l, st)
	e.Float("consumer_capacity", capacity)
	e.Float("consumer_utilisation", capacity)
}

// writeDeadLetters writes the columns about dead letters that have not reached their destinations. RabbitMQ has the
// first two columns, for quorum queues.
func writeDeadLetters(e *view.Encoder, q *broker.Queue, letters *queue.DeadLetterStats) {
	shown := q.ShowsDeadLetters(letters)
	if !shown && q.Config().Type != queue.Quorum {
		return
	}
	e.Int("messages_dlx", int64(letters.Waiting))
	e.Int("message_bytes_dlx", letters.Bytes)
	if shown {
		e.Int("dead_letters_dropped", q.DeadLettersDropped())
	}
	if letters.Waiting > 0 && e.Object("messages_dlx_causes") {
		for cause, n := range letters.ByCause {
			if n > 0 {
				e.Int(queue.Cause(cause).String(), int64(n))
			}
		}
		e.End()
	}
}

// writeSortColumns writes the columns that lists are usually sorted and filtered by. This is a fast path for lists of
// ten thousand queues. Values that are 0 may be omitted, since a missing value counts as 0.
func writeSortColumns(r *rest.Request, e *view.Encoder, q *broker.Queue) {
	st := q.StatsSnapshot()
	if !st.Proxied {
		e.Int("messages", int64(st.Ready+st.Unacked))
		e.Int("messages_ready", int64(st.Ready))
		e.Int("messages_unacknowledged", int64(st.Unacked))
		if !q.IsStream() {
			e.Int("message_bytes", st.ReadyBytes+st.UnackedBytes)
		}
		e.Int("consumers", int64(st.Consumers))
		e.Int("oldest_message_age", oldestAge(&st))
	}
	if e.Found() {
		return
	}
	if p := q.Effective().User; p != nil {
		e.String("policy", p.Name)
	} else {
		e.Int("policy", 0)
	}
	if !e.Found() && !st.Proxied && e.Object("message_stats") { // compute the statistics only on request
		e.End()
		l := q.Statistics(&st)
		r.Stats.WriteMessageStats(e, &l, messageStats...)
		if !e.Found() {
			e.Int("message_stats", 0)
		}
	}
}

// oldestAge returns the time in milliseconds that the oldest ready message has waited, 0 if there is none.
func oldestAge(st *queue.Stats) int64 { return statistics.Age(st.Oldest) }

// sortedArgs returns args in the order in which RabbitMQ shows arguments.
func sortedArgs(args amqp.Table) amqp.Table {
	order := func(a, b amqp.Field) int { return strings.Compare(a.Name, b.Name) }
	if slices.IsSortedFunc(args, order) {
		return args
	}
	return slices.SortedStableFunc(slices.Values(args), order)
}

func writePolicyName(e *view.Encoder, name string, p *policy.Policy) {
	if p == nil {
		e.Null(name)
		return
	}
	e.String(name, p.Name)
}
