package queues

import (
	"cmp"
	"encoding/json"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/mirror"
)

func listQueues(r *rest.Request) error {
	var all []*broker.Queue
	for _, v := range r.ReadableVHosts() {
		list := WithoutParts(v.Table())
		if !r.QueryBool("hide_parts") {
			all, list = slices.Grow(all, v.Table().QueueCount()), v.Table().Queues()
		}
		for q := range list {
			all = append(all, broker.QueueOf(q))
		}
	}
	return WriteList(r, all)
}

// WithoutParts returns the queues of t that belong to no object with a list of its own: a topic, or a device.
func WithoutParts(t *exchange.Table) iter.Seq[*exchange.Queue] {
	return func(yield func(*exchange.Queue) bool) {
		for q := range t.NonSessionQueues() {
			if (!q.Stream || topic.CheckName(t.SuperStreamOf(q.Name)) != nil) && !yield(q) {
				return
			}
		}
	}
}

// WriteList responds with a list of queues, and may reorder all.
func WriteList(r *rest.Request, all []*broker.Queue) error {
	var rows, partitionRows map[uint64][]byte // columns from other nodes, by the queue's number
	return rest.WriteList(r, view.Source[*broker.Queue]{
		Items: all,
		Order: func(a, b *broker.Queue) int {
			return cmp.Or(strings.Compare(a.VHost().Name, b.VHost().Name), strings.Compare(a.Name(), b.Name()))
		},
		Name: (*broker.Queue).Name,
		Put: func(e *view.Encoder, q *broker.Queue) {
			switch row := rows[q.Number()]; {
			case q.IsPartitioned():
				writePartitioned(r, e, q, partitionRows)
			case row != nil:
				rest.WritePeerObject(e, row)
			default:
				writeQueue(r, e, q)
			}
		},
		Fetch: func(some []*broker.Queue, columns string) {
			rows = fetchQueues(r, some, columns)
			if !OnlyColumns(columns, definitionColumns) {
				partitionRows = fetchPartitions(r, some...)
			}
		},
	})
}

// definitionColumns are the columns of a queue that every node knows.
var definitionColumns = []string{
	"arguments", "auto_delete", "durable", "exclusive", "name", "node", "type", "vhost",
	"policy", "operator_policy", "effective_policy_definition", "leader", "members", "online",
	"recoverable_slaves", "slave_nodes", "synchronised_slave_nodes", "mirrors_behind", "waits_for", "subscriptions",
}

// fetchQueues requests the columns of queues from the queues' leaders. The result has JSON objects by the queues'
// numbers. Partitioned queues are left to fetchPartitions.
func fetchQueues(r *rest.Request, all []*broker.Queue, columns string) map[uint64][]byte {
	c := r.Cluster()
	wantsStats := r.Stats.Enabled || r.Stats.QueueTotals
	if c == nil || r.Forwarded() || OnlyColumns(columns, definitionColumns) || !wantsStats {
		return nil
	}
	at := map[string][]uint64{}
	for _, q := range all {
		if leader := c.Leader(q.Number()); leader != "" && leader != r.Node() && !q.IsPartitioned() {
			at[leader] = append(at[leader], q.Number())
		}
	}
	fetched := map[uint64][]byte{}
	for _, a := range r.AskEach(slices.Collect(maps.Keys(at)), func(node string) rest.PeerRequest {
		q := r.AsPeerRequest().Unfiltered(columns)
		q.Method, q.Path = http.MethodPost, "/api/warren/queues"
		q.Body, _ = json.Marshal(at[node]) // cannot fail
		return q
	}) {
		rows, _, _, err := a.List()
		if err != nil || len(rows) != len(at[a.Node]) {
			continue
		}
		for i, n := range at[a.Node] {
			if columns != "" || len(rows[i]) > len("{}") { // otherwise the queue was deleted meanwhile
				fetched[n] = rows[i]
			}
		}
	}
	return fetched
}

// ReadQueueNumbers returns the body of another node's request about some queues.
func ReadQueueNumbers(r *rest.Request) (numbers []mirror.GroupID, err error) {
	if !r.Forwarded() {
		return nil, rest.ErrNotFound
	}
	raw, err := r.ReadBody(rest.MaxPeerBody)
	if err == nil && json.Unmarshal(raw, &numbers) != nil {
		return nil, rest.ErrNotJSON
	}
	return numbers, err
}

// listQueuesByNumber returns the queues with the given numbers to another node, in the same order.
func listQueuesByNumber(r *rest.Request) error {
	numbers, err := ReadQueueNumbers(r)
	if err != nil {
		return err
	}
	return rest.WriteList(r, view.Source[mirror.GroupID]{Items: numbers, Put: func(e *view.Encoder, n mirror.GroupID) {
		q := r.Broker().QueueNumbered(n)
		if q == nil {
			return
		}
		if _, isPartition := q.PartitionIndex(); isPartition {
			writeLeaderColumns(r, e, q)
		} else {
			writeQueue(r, e, q)
		}
	}})
}

// mergedColumns are the columns of a single queue that do not come from its leader alone.
var mergedColumns = []string{"consumer_details", "deliveries", "incoming", mismatchCount, mismatchDetails}

func getQueue(r *rest.Request, q *broker.Queue) error {
	var consumers []any // from other nodes
	var peers []map[string]any
	var served map[string]any
	leader := r.Copies(q).Leader
	for _, a := range r.AskPeers(r.AsPeerRequest()) {
		for _, m := range a.Objects() {
			peers = append(peers, m)
			list, _ := m["consumer_details"].([]any)
			consumers = append(consumers, list...)
			if a.Node == leader && !q.IsPartitioned() {
				served = m
			}
		}
	}
	return r.WriteObject(func(e *view.Encoder) {
		switch {
		case q.IsPartitioned():
			writePartitioned(r, e, q, fetchPartitions(r, q))
		case served == nil:
			writeQueue(r, e, q)
			writeMirrorLag(r, e, q)
		}
		for _, name := range slices.Sorted(maps.Keys(served)) {
			if !slices.Contains(mergedColumns, name) {
				e.Value(name, served[name])
			}
		}
		writeMismatches(r, e, q, peers)
		clients.WriteConsumers(r, e, clients.ConsumersOf(r, q), consumers...)
		e.EmptyArrays("deliveries", "incoming")
	})
}

func putQueue(r *rest.Request) error {
	b := r.ReadJSON()
	spec := broker.QueueSpec{
		Name:       b.ShortString("name", amqp.StripName(r.Param("queue"))),
		Durable:    b.Bool("durable", false),
		AutoDelete: b.Bool("auto_delete", false),
		Args:       b.Table("arguments"),
	}
	if b.Err != nil {
		return b.Err
	}
	_, exists := r.VHost.Table().Queue(spec.Name)
	if _, _, err := r.Access().DeclareQueue(spec); err != nil {
		return err
	}
	return r.Stored(!exists)
}

func deleteQueue(r *rest.Request) error {
	if r.URL.Query().Has("partition") { // ignoring the parameter would delete more than the client has asked for
		return rest.BadRequest("a partition cannot be deleted, only the whole queue")
	}
	q, _, err := r.Access().DeleteQueue(r.Param("queue"), r.QueryBool("if-unused"), r.QueryBool("if-empty"))
	if e, ok := err.(*amqp.Error); ok && e.Code == amqp.NotFound && q == nil {
		return rest.ErrNotFound
	} else if ok && e.Code == amqp.AccessRefused {
		return rest.NotAuthorised("Access refused.")
	}
	return r.NoContentUnless(err)
}

// OnlyColumns reports whether all columns are among names.
func OnlyColumns(columns string, names []string) bool {
	for c := range strings.SplitSeq(columns, ",") {
		c, _, _ = strings.Cut(c, ".")
		if !slices.Contains(names, c) {
			return false
		}
	}
	return true
}
