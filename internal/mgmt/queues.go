package mgmt

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

func (r *request) queues() error {
	vhosts, n := r.vhostsInView(), 0
	for _, v := range vhosts {
		n += v.Table().QueueCount()
	}
	all := make([]*broker.Queue, 0, n)
	for _, v := range vhosts {
		for q := range v.Table().Queues() {
			all = append(all, broker.QueueOf(q))
		}
	}
	return r.listQueues(all)
}

// listQueues answers with a list of queues, and may reorder all.
func (r *request) listQueues(all []*broker.Queue) error {
	return list(r, view.Source[*broker.Queue]{
		Items: all,
		Order: func(a, b *broker.Queue) int {
			x, y := a.Config(), b.Config()
			return cmp.Or(strings.Compare(x.VHost, y.VHost), strings.Compare(x.Name, y.Name))
		},
		Name:  func(q *broker.Queue) string { return q.Config().Name },
		Put:   r.putQueueFields,
		Fetch: r.fetchQueues,
	})
}

// defined are the columns of a queue that every node knows.
var defined = []string{
	"arguments", "auto_delete", "durable", "exclusive", "name", "node", "type", "vhost",
	"policy", "operator_policy", "effective_policy_definition", "leader", "members", "online",
	"recoverable_slaves", "slave_nodes", "synchronised_slave_nodes", "mirrors_behind", "waits_for", "subscriptions",
}

// fetchQueues requests the columns of queues from the nodes that lead them.
func (r *request) fetchQueues(all []*broker.Queue, columns string) {
	r.rows = nil
	c := r.srv.opt.Host.Cluster()
	if c == nil || r.near || only(columns, defined) || !r.withStats && !r.withTotals {
		return
	}
	at := map[string][]uint64{}
	for _, q := range all {
		if leader := c.Leader(q.Number()); leader != "" && leader != r.srv.opt.Node {
			at[leader] = append(at[leader], q.Number())
		}
	}
	r.rows = map[uint64][]byte{}
	for _, a := range r.askEach(slices.Collect(maps.Keys(at)), func(node string) question {
		q := r.same().whole(columns)
		q.method, q.path = http.MethodPost, "/api/warren/queues"
		q.body, _ = json.Marshal(at[node]) // cannot fail
		return q
	}) {
		rows, _, _, err := a.list()
		if err != nil || len(rows) != len(at[a.node]) {
			continue
		}
		for i, n := range at[a.node] {
			if columns != "" || len(rows[i]) > len("{}") { // otherwise the queue was deleted meanwhile
				r.rows[n] = rows[i]
			}
		}
	}
}

// numberedQueues returns the queues with the given numbers to another node, in the same order.
func (r *request) numberedQueues() error {
	if !r.near {
		return errNotFound
	}
	raw, err := r.read(maxReply)
	if err != nil {
		return err
	}
	var numbers []mirror.GroupID
	if err := json.Unmarshal(raw, &numbers); err != nil {
		return errNotJSON
	}
	return list(r, view.Source[mirror.GroupID]{Items: numbers, Put: func(e *view.Encoder, n mirror.GroupID) {
		if q := r.srv.opt.Broker.QueueNumbered(n); q != nil {
			r.putQueueFields(e, q)
		}
	}})
}

// queueOverhead is the approximate memory of a queue without its messages, in bytes.
const queueOverhead = 2 << 10

func (r *request) putQueueFields(e *view.Encoder, q *broker.Queue) {
	if row := r.rows[q.Number()]; row != nil {
		putObject(e, row)
		return
	}
	if e.Single() && r.withStats {
		r.putCommon(e, q)
		if e.Found() {
			return
		}
	}
	cfg, rules, at := q.Config(), q.Effective(), r.copies(q)
	e.Table("arguments", sortedArgs(cfg.Args))
	e.Bool("auto_delete", cfg.AutoDelete)
	e.Bool("durable", cfg.Durable)
	e.Bool("exclusive", cfg.Exclusive)
	e.String("name", cfg.Name)
	e.String("node", at.home())
	e.String("type", cfg.Type.String())
	e.String("vhost", cfg.VHost)
	e.String("state", at.state())
	if at.Copying && cfg.Type != queue.Stream {
		e.Int("sync_messages", int64(at.Copied))
	}
	if cfg.Type.Replicated() || r.srv.opt.Host.Cluster() != nil {
		e.String("leader", at.Leader)
		e.Strings("members", at.members())
		e.Strings("online", at.online())
	}
	if !r.withStats {
		if rules.User != nil {
			e.String("policy", rules.User.Name)
		}
		if st := q.Look(); r.withTotals && !st.Away {
			e.Int("messages", int64(st.Ready+st.Unacked))
			e.Int("messages_ready", int64(st.Ready))
			e.Int("messages_unacknowledged", int64(st.Unacked))
		}
		return
	}
	putPolicyName(e, "policy", rules.User)
	putPolicyName(e, "operator_policy", rules.Operator)
	e.Map("effective_policy_definition", rules.Definition)
	putMirrors(e, cfg.Type, at)
	if name, host, port := q.Connection(); name != "" && e.Object("owner_pid_details") {
		e.String("name", name)
		e.String("peer_host", host)
		e.Int("peer_port", int64(port))
		e.End()
	}
	putSubscription(e, q)
	r.putQueueStats(e, q)
}

// putMirrors writes the state of a queue's copies on other nodes.
func putMirrors(e *view.Encoder, kind queue.Type, at Copies) {
	if n := len(at.Mirrors) - len(at.up(at.InSync)); n > 0 {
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
		e.Strings("slave_nodes", at.up(at.Mirrors))
		e.Strings("synchronised_slave_nodes", at.up(at.InSync))
	}
}

// putQueueStats writes the columns that only the queue's leader knows.
func (r *request) putQueueStats(e *view.Encoder, q *broker.Queue) {
	st := q.Look()
	if st.Away { // the leader does not answer
		return
	}
	e.Int("consumers", int64(st.Consumers))
	e.Int("message_bytes_disk", st.DiskBytes) // Warren's own: including headers, and messages that are in memory too
	l := q.StatisticsFrom(&st)
	if q.IsStream() {
		r.putStream(e, q, &st)
	} else {
		putBacklog(e, q, &st, &l)
		putDeadLetters(e, q, &st.Letters)
		putKeysAndIDs(e, q, &st)
		putKept(e, q, &st)
	}
	if n := st.Counters.Examined; n > 0 {
		e.Int("selector_evaluations", int64(n)) // Warren's own
	}
	putIdle(e, &l)
	putNumbers(e, &l, r.past.lengths, lengths)
	r.putMessageStats(e, &l, queueCame, deliveries, disk, duplicates)
}

// putBacklog writes the columns about waiting messages and their consumers, which streams lack.
func putBacklog(e *view.Encoder, q *broker.Queue, st *queue.Stats, l *stats.Snapshot) {
	putTag(e, "exclusive_consumer_tag", st.ExclusiveTag)
	putTag(e, "single_active_consumer_tag", st.ActiveTag)
	if st.Timestamp != 0 {
		e.Int("head_message_timestamp", int64(st.Timestamp))
	} else {
		e.Null("head_message_timestamp")
	}
	if st.Oldest != 0 {
		e.Int("oldest_message_age", waits(st)) // Warren's own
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
	capacity := broker.Capacity(l, st)
	e.Float("consumer_capacity", capacity)
	e.Float("consumer_utilisation", capacity)
}

// putDeadLetters writes the columns about dead letters that have not reached their destinations. RabbitMQ has the first
// two, for quorum queues.
func putDeadLetters(e *view.Encoder, q *broker.Queue, letters *queue.LetterStats) {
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

// putCommon writes the columns that lists are usually sorted and filtered by. It is a fast path for lists of ten
// thousand queues. Values that are 0 may be omitted, since a missing value counts as 0.
func (r *request) putCommon(e *view.Encoder, q *broker.Queue) {
	st := q.Look()
	if !st.Away {
		e.Int("messages", int64(st.Ready+st.Unacked))
		e.Int("messages_ready", int64(st.Ready))
		e.Int("messages_unacknowledged", int64(st.Unacked))
		if !q.IsStream() {
			e.Int("message_bytes", st.ReadyBytes+st.UnackedBytes)
		}
		e.Int("consumers", int64(st.Consumers))
		e.Int("oldest_message_age", waits(&st))
	}
	if e.Found() {
		return
	}
	if p := q.Effective().User; p != nil {
		e.String("policy", p.Name)
	} else {
		e.Int("policy", 0)
	}
	if !e.Found() && !st.Away && e.Object("message_stats") { // compute the statistics only if they are requested
		e.End()
		l := q.StatisticsFrom(&st)
		r.putMessageStats(e, &l, queueCame, deliveries, disk, duplicates)
		if !e.Found() {
			e.Int("message_stats", 0)
		}
	}
}

// waits returns the time in milliseconds that the oldest ready message has waited, 0 if there is none.
func waits(st *queue.Stats) int64 { return since(st.Oldest) }

// sortedArgs returns args in the order in which RabbitMQ shows them.
func sortedArgs(args amqp.Table) amqp.Table {
	order := func(a, b amqp.Field) int { return strings.Compare(a.Name, b.Name) }
	if slices.IsSortedFunc(args, order) {
		return args
	}
	return slices.SortedStableFunc(slices.Values(args), order)
}

func putPolicyName(e *view.Encoder, name string, p *policy.Policy) {
	if p == nil {
		e.Null(name)
		return
	}
	e.String(name, p.Name)
}

// putTag writes a consumer tag, or null if it is empty.
func putTag(e *view.Encoder, name, tag string) {
	if tag == "" {
		e.Null(name)
		return
	}
	e.String(name, tag)
}

// queue returns the path's queue.
func (r *request) queue() (*broker.Queue, error) {
	q, ok := r.vhost.Table().Queue(r.arg("queue"))
	if !ok {
		return nil, errNotFound
	}
	return broker.QueueOf(q), nil
}

func (r *request) oneQueue() error {
	q, err := r.queue()
	if err != nil {
		return err
	}
	var consumers []any // from other nodes
	var served map[string]any
	leader := r.copies(q).Leader
	for _, a := range r.ask(r.peers(), r.same()) {
		for _, m := range a.objects() {
			list, _ := m["consumer_details"].([]any)
			consumers = append(consumers, list...)
			if a.node == leader {
				served = m
			}
		}
	}
	return r.object(func(e *view.Encoder) {
		if served == nil {
			r.putQueueFields(e, q)
		}
		r.putMirrors(e, q)
		for _, name := range slices.Sorted(maps.Keys(served)) {
			if name != "consumer_details" && name != "deliveries" && name != "incoming" {
				e.Value(name, served[name])
			}
		}
		r.putConsumers(e, r.consumersOf(q), consumers...)
		putNone(e, "deliveries", "incoming")
	})
}

// putMirrors writes the number of messages that each mirror lacks, for a queue that this node leads. This member is
// Warren's own.
func (r *request) putMirrors(e *view.Encoder, q *broker.Queue) {
	if q.IsStream() {
		r.putStreamMirrors(e, q)
		return
	}
	if c := r.srv.opt.Host.Cluster(); c != nil {
		putMirrorDetails(e, c.Lacking(q.Number()), func(n int) { e.Int("messages_behind", int64(n)) })
	}
}

// putMirrorDetails writes an object for each mirror, with its name and the members that put writes.
func putMirrorDetails[T any](e *view.Encoder, mirrors map[string]T, put func(T)) {
	if len(mirrors) == 0 || !e.Array("mirror_details") {
		return
	}
	for _, node := range slices.Sorted(maps.Keys(mirrors)) {
		e.Object("")
		e.String("node", node)
		put(mirrors[node])
		e.End()
	}
	e.End()
}

func (r *request) putQueue() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	spec := broker.QueueSpec{
		Name:       b.short("name", broker.StripName(r.arg("queue"))),
		Durable:    b.bool("durable", false),
		AutoDelete: b.bool("auto_delete", false),
		Args:       b.table("arguments"),
	}
	if b.err != nil {
		return b.err
	}
	_, exists := r.vhost.Table().Queue(spec.Name)
	if _, _, err := r.access().DeclareQueue(spec); err != nil {
		return err
	}
	return r.put(!exists)
}

func (r *request) deleteQueue() error {
	q, _, err := r.access().DeleteQueue(r.arg("queue"), r.flag("if-unused"), r.flag("if-empty"))
	if e, ok := err.(*amqp.Error); ok && e.Code == amqp.NotFound && q == nil {
		return errNotFound
	} else if ok && e.Code == amqp.AccessRefused {
		return notAuthorised("Access refused.")
	}
	return r.after(err)
}
