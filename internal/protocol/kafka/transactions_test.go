package kafka_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/warrentest"
)

// A producer has a transactional id.
type producer struct {
	*client
	name  string
	id    int64
	epoch int16
	next  map[topic]int32 // sequence numbers
}

func initProducer(id string) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1,
	}
}

func (c *client) producer(id string) *producer {
	c.t.Helper()
	resp := call[*kmsg.InitProducerIDResponse](c, initProducer(id))
	return &producer{c, id, resp.ProducerID, resp.ProducerEpoch, map[topic]int32{}}
}

func (x *producer) add(topics ...topic) *kmsg.AddPartitionsToTxnRequest {
	req := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: x.name, ProducerID: x.id,
		ProducerEpoch: x.epoch}
	for _, p := range topics {
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: p.name, Partitions: []int32{0}})
	}
	return req
}

func (x *producer) record(p topic, value string) *kmsg.ProduceRequest {
	req := p.produceBatch(batch(func(b *kmsg.RecordBatch) {
		numbered(x.id, x.epoch, x.next[p])(b)
		b.Attributes = 0x10
	}, value))
	req.TransactionID = &x.name
	return req
}

// write adds a record to the transaction.
func (x *producer) write(p topic, value string) *producer {
	x.t.Helper()
	x.expect(x.add(p), nil)
	x.expect(x.record(p, value), nil)
	x.next[p]++
	return x
}

func (x *producer) addGroup(group string) *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{
		Version: 3, TransactionalID: x.name, ProducerID: x.id, ProducerEpoch: x.epoch, Group: group,
	}
}

func (x *producer) offset(m member, p topic, offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		Version: 3, TransactionalID: x.name, ProducerID: x.id, ProducerEpoch: x.epoch,
		Group: m.group, MemberID: m.id, Generation: m.generation,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: p.name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}},
		},
	}
}

func (x *producer) end(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{
		Version: 3, TransactionalID: x.name, ProducerID: x.id, ProducerEpoch: x.epoch, Commit: commit,
	}
}

// readCommitted returns the committed values, the stable offset and the end.
func (c *client) readCommitted(p topic) string {
	c.t.Helper()
	req := p.fetch(0)
	req.IsolationLevel = 1
	got := fetched(c.expect(req, nil))
	return fmt.Sprintf("%s|%d %d", valuesOf(c.t, got.RecordBatches), got.LastStableOffset, got.HighWatermark)
}

func TestTransactionOutlivesItsNode(t *testing.T) { bubble.Run(t, testTransactionOutlivesItsNode) }

func testTransactionOutlivesItsNode(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	a, b := c.create("a", 1), c.create("b", 1)
	declare(t, channel(t, n), "sub", amqp.Table{"x-subscribe": "a-0"})
	x := c.producer("tx").write(a, "aborted")
	x.expect(x.end(false), nil)
	x.write(a, "a1").write(b, "b1")
	x.expect(x.offset(outside("g"), b, 7), nil)
	c.store(a, "plain")
	n.Kill()
	n.Start()
	c = dial(t, n)
	x.client = c
	stable, stableEnd := a.fetchOffset("g"), a.listOffsets(latest)
	stable.Topics[0].Topic, stable.RequireStable, stableEnd.IsolationLevel = b.name, true, 1
	c.expect(stable, kerr.UnstableOffsetCommit)
	equal(t, "the offset before", c.committed("g", b), -1)
	equal(t, "before the commit", c.readCommitted(a)+" "+c.readCommitted(b), "|2 4 |0 1")
	equal(t, "the stable end", call[*kmsg.ListOffsetsResponse](c, stableEnd).Topics[0].Partitions[0].Offset, 2)
	equal(t, "uncommitted", strings.HasSuffix(c.read(a, 0), " a1 plain"), true)
	await(t, n, "kafka/transactions", `"id":"tx","vhost":"/","user":"guest","state":"Ongoing"`)

	x.expect(x.end(true), nil)
	x.expect(x.end(true), nil)
	x.expect(x.end(false), kerr.InvalidTxnState)
	x.expect(x.record(a, "stray"), kerr.InvalidTxnState)
	equal(t, "after the commit", c.readCommitted(a)+" "+c.readCommitted(b), "a1 plain|5 5 b1|2 2")
	equal(t, "the offset after", c.committed("g", b), 7)
	next := consume(t, channel(t, n), "sub", nil)
	equal(t, "over AMQP", string(next().Body)+" "+string(next().Body), "a1 plain")
	equal(t, "open transactions", api(t, n, "GET", "kafka/transactions", ""), "[]")
}

func TestFencing(t *testing.T) { bubble.Run(t, testFencing) }

func testFencing(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 1)
	for i, fence := range []func(){
		func() { c.producer("tx") },
		func() { time.Sleep(65 * time.Second) },
		func() { api(t, n, "DELETE", "kafka/transactions/%2F/tx", "") },
	} {
		c = dial(t, n)
		x := c.producer("tx").write(p, "zombie")
		fence()
		x.client = dial(t, n)
		x.expect(x.record(p, "late"), kerr.InvalidProducerEpoch)
		x.expect(x.add(p), kerr.ProducerFenced)
		x.expect(x.end(true), kerr.ProducerFenced)
		x.expect(in(1, x.end(true)), kerr.InvalidProducerEpoch)
		equal(t, "the records", x.readCommitted(p), fmt.Sprint("|", 2*i+2, " ", 2*i+2))
	}
}

// A frozen node finds such a request when it wakes. Its client has meanwhile gone on at another node.
func TestAbandonedRequestChangesNoTransaction(t *testing.T) {
	t.Parallel()
	b := warrentest.Start(t)
	c := dial(t, b.Node(0))
	p := c.create("t", 1)
	x, left := c.producer("tx").write(p, "half"), dial(t, b.Node(0))
	b.Block()
	unacknowledged := c.create("other", 1).produce("holds the connection up")
	unacknowledged.Acks = 0
	left.send(unacknowledged, x.end(true))
	await(t, b.Node(0), "connections", `"state":"blocked"`)
	left.nc.Close()
	b.Unblock()
	await(t, b.Node(0), "connections?page=1", `"total_count":1`)
	equal(t, "the records", c.readCommitted(p), "|0 1")
}

func TestTransactionEndsDuringAnAlarm(t *testing.T) { bubble.Run(t, testTransactionEndsDuringAnAlarm) }

func testTransactionEndsDuringAnAlarm(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	c := dial(t, b.Node(0))
	p, gone := c.create("t", 1), c.create("gone", 1)
	x := c.producer("tx").write(p, "kept").write(gone, "lost with its topic")
	c.expect(gone.delete(), nil)
	api(t, b.Node(0), "PUT", "vhost-limits/%2F/max-bytes", `{"value": 1}`)
	b.Block()
	x.expect(x.end(true), nil)
	x.expect(x.add(p), nil)
	equal(t, "the records", c.readCommitted(p), "kept|2 2")
}

func TestRefusedTransactions(t *testing.T) { bubble.Run(t, testRefusedTransactions) }

func testRefusedTransactions(t *testing.T) {
	n := start(t)
	api(t, n, "PUT", "users/ann", `{"password": "pw", "tags": ""}`)
	api(t, n, "PUT", "permissions/%2F/ann", `{"configure": "^$", "write": "^(own-0|lent)$", "read": "^own-0$"}`)
	c, ann := dial(t, n), dial(t, n).as("ann", "pw")
	own, other := c.create("own", 1), c.create("other", 1)
	theirs, m := c.producer("theirs").write(own, "theirs"), c.lead("g")
	c.producer("lent")

	long := initProducer("long")
	long.TransactionTimeoutMillis = 3_600_001
	ann.expect(long, kerr.InvalidTransactionTimeout)
	ann.expect(initProducer(""), kerr.InvalidRequest)
	for _, req := range []kmsg.Request{
		initProducer("theirs"), theirs.end(false), theirs.record(own, "forged"),
		&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"theirs"}},
	} {
		ann.expect(req, kerr.TransactionalIDAuthorizationFailed)
	}
	x := ann.producer("lent")
	listed := call[*kmsg.ListTransactionsResponse](ann, kmsg.NewPtrListTransactionsRequest()).TransactionStates
	equal(t, "the ids that she sees", len(listed), 1)
	x.expect(x.end(true), kerr.InvalidTxnState)
	x.expect(x.add(other, own), kerr.TopicAuthorizationFailed)
	x.expect(x.add(own, other), kerr.OperationNotAttempted)
	x.expect(x.record(own, "not added"), kerr.InvalidTxnState)
	forged := theirs.record(own, "forged")
	forged.TransactionID = &x.name
	x.write(own, "hers").expect(forged, kerr.InvalidProducerIDMapping)
	forged.TransactionID = nil
	x.expect(forged, kerr.TransactionalIDAuthorizationFailed)
	x.expect(x.offset(m, own, 1), kerr.GroupAuthorizationFailed)
	x.expect(x.offset(outside("new"), other, 1), kerr.TopicAuthorizationFailed)

	x.expect(x.offset(outside("new"), own, 1), nil)
	c.expect(outside("new").commit(own, 0, ""), nil) // the group now belongs to another user
	x.expect(x.end(true), kerr.GroupAuthorizationFailed)
	x.expect(x.end(false), nil)
	m.generation++
	theirs.expect(theirs.offset(m, own, 1), kerr.IllegalGeneration)
}
