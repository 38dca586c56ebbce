package rocketmq_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/needs"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/warrentest"
)

func ends(answer rmq.Command) string {
	f := answer.Fields
	return fmt.Sprint(answer.Code, ": next ", f["nextBeginOffset"], " in ", f["minOffset"], "-", f["maxOffset"])
}

func TestPull(t *testing.T) { bubble.Run(t, testPull) }

func testPull(t *testing.T) {
	n := start(t, 1).Node(0)
	c := dial(t, n)
	c.store("t", "a", "b", "c")
	pull := func(offset int64) rmq.Command { return rmq.Pull("g", "t", 0, offset, 0) }
	for _, one := range []struct {
		request rmq.Command
		want    string
	}{
		{pull(0).With("maxMsgNums", 2), "0: next 2 in 0-3"},
		{pull(0).With("maxMsgBytes", 1), "0: next 1 in 0-3"},     // not from what is read ahead
		{pull(1).With("subscription", "x"), "20: next 3 in 0-3"}, // nor is this
		{pull(1), "0: next 3 in 0-3"},
		{pull(3), "19: next 3 in 0-3"},
		{pull(4), "21: next 3 in 0-3"},
		{rmq.Pull("g", "%RETRY%g", 0, 0, time.Second), "19: next 0 in 0-0"},
	} {
		equal(t, fmt.Sprint(one.request.Fields), ends(c.answer(c.Ask(one.request))), one.want)
	}

	waiting := c.Ask(rmq.Pull("g", "t", 0, 3, time.Minute).With("subscription", "x || y"))
	c.store("t", "without a tag")
	equal(t, "a second pull of the queue", ends(c.do(pull(3))), "0: next 4 in 0-4")
	c.do(rmq.Send("t", 0, "with a tag", rmq.Fields{"TAGS": "y"}))
	equal(t, "the pull that has waited", ends(c.answer(waiting)), "0: next 5 in 0-5")

	waiting = c.Ask(rmq.Pull("g", "t", 0, 5, time.Minute))
	c.do(rmq.Route("t"))
	api(t, n, "DELETE", "topics/%2F/t", "")
	equal(t, "the pull of a deleted topic", c.answer(waiting).Code, 17)
}

// A consumer gets each message once, also from batches that are far larger than what a cursor reads ahead.
func TestBacklog(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	n := warrentest.Start(t).Node(0)
	c := dial(t, n)
	c.do(rmq.CreateTopic("t", 1))
	producer, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()),
		kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.TransactionalID("id"))
	must(t, err)
	defer producer.Close()
	var all, some []string
	for round, decision := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		var records []*kgo.Record
		for i := range 2000 {
			body := fmt.Sprint(round, " ", i, strings.Repeat(" ", 400))
			number := kgo.RecordHeader{Key: "n", Value: fmt.Append(nil, i)}
			records = append(records, &kgo.Record{Topic: "t", Value: []byte(body), Headers: []kgo.RecordHeader{number}})
			if decision == kgo.TryCommit {
				all = append(all, body)
			}
			if decision == kgo.TryCommit && i > 1995 {
				some = append(some, body)
			}
		}
		must(t, producer.BeginTransaction(), producer.ProduceSync(t.Context(), records...).FirstErr(),
			producer.EndTransaction(t.Context(), decision))
	}
	c.next("g", "t", 2*2001) // the last transaction shows when its marker is stored
	pull := rmq.Pull("g", "t", 0, 0, 0)
	equal(t, "all messages", c.drain(pull), all)
	equal(t, "those for SQL", c.drain(pull.With("expressionType", "SQL92").With("subscription", "n > 1995")), some)
}

func TestFiltersOfHeartbeats(t *testing.T) { bubble.Run(t, testFiltersOfHeartbeats) }

func testFiltersOfHeartbeats(t *testing.T) {
	b := start(t, 3)
	c, elsewhere := dial(t, b.Node(0)), dial(t, b.Node(1))
	for _, amount := range list("5", "10") {
		c.do(rmq.Send("t", 0, amount, rmq.Fields{"amount": amount, "TAGS": "tag" + amount}))
	}
	pull := func(kind string, version int) rmq.Command {
		return rmq.Pull("g", "t", 0, 0, 3*time.Second).With("sysFlag", 2).With("expressionType", kind).
			With("subVersion", version)
	}
	c.expect(pull("TAG", 0).With("sysFlag", 0), 24, "no heartbeat")
	c.expect(pull("SQL92", 7), 19, "")
	c.do(rmq.Join("a", "g", rmq.Subscription{Topic: "t", Type: "SQL92", Expression: "amount > 9", Version: 7}))
	for _, puller := range []client{c, elsewhere} {
		equal(t, "Java's pull", puller.drain(pull("SQL92", 7)), list("10"))
		equal(t, "Go's pull, which names neither type nor version", puller.drain(pull("TAG", 0)), list("10"))
		equal(t, "newer SQL, which is unknown", puller.drain(pull("SQL92", 8)), nil)
		equal(t, "newer tags, which the client applies", puller.drain(pull("TAG", 8)), list("5", "10"))
	}
	c.do(rmq.Join("a", "g", rmq.Subscription{Topic: "t", Type: "SQL92", Expression: "amount < 9", Version: 8}))
	equal(t, "after the next heartbeat", elsewhere.drain(pull("SQL92", 8)), list("5"))
	c.do(rmq.Join("a", "g", rmq.Subscription{Topic: "t", Type: "SQL92", Expression: "amount <", Version: 9}))
	c.expect(pull("SQL92", 9), 23, "malformed")
}

func TestOffsets(t *testing.T) { bubble.Run(t, testOffsets) }

func testOffsets(t *testing.T) {
	b := start(t, 1)
	c := dial(t, b.Node(0))
	offset := func(r rmq.Command) int64 { return c.do(r).Number("offset") }
	query := rmq.QueryOffset("g", "t", 0)
	c.store("t", "a", "b")
	c.store("%RETRY%g", "retry")
	equal(t, "a new group in a young queue", offset(query), 0)
	c.expect(query.With("setZeroIfNotFound", false), 22, "")
	time.Sleep(11 * time.Minute)
	later := time.Now().UnixMilli()
	c.store("t", "c")
	c.expect(query, 22, "")
	equal(t, "a new group in its old retries", offset(rmq.QueryOffset("g", "%RETRY%g", 0)), 0)
	for at, want := range map[int64]int64{-1: 0, later: 2, later + 1000: 3, 1<<63 - 1: 3} {
		equal(t, "for a time", offset(rmq.Command{Code: 29, Fields: query.Fields}.With("timestamp", at)), want)
	}

	commitByPull := func(next int) { c.do(rmq.Pull("g", "t", 0, 0, 0).With("sysFlag", 5).With("commitOffset", next)) }
	commitByPull(3)
	equal(t, "after a pull", offset(query), 3)
	commitByPull(2)
	c.do(rmq.Commit("g", "t", 0, -1))
	equal(t, "after an older pull, and -1", offset(query), 3)
	c.do(rmq.Commit("g", "t", 0, 1))
	b.Kill()
	b.Restart()
	c = dial(t, b.Node(0))
	equal(t, "after a commit back, and a crash", offset(query), 1)

	api(t, b.Node(0), "DELETE", "topics/%2F/t", "")
	c.store("t", "new")
	equal(t, "in a new topic of that name", offset(query), 0)
}

func TestRetries(t *testing.T) { bubble.Run(t, testRetries) }

func testRetries(t *testing.T) {
	b := start(t, 3)
	c := dial(t, b.Node(0))
	id := c.do(rmq.Send("t", 0, "hard", rmq.Fields{"TAGS": "x", "KEYS": "k", "RETRY_TOPIC": "forged"})).Fields["msgId"]
	first := c.next("g", "t", 0)
	m := first
	for retries, seconds := range []int64{10, 30} {
		sentBack := time.Now().UnixMilli()
		dial(t, b.Node(1)).do(rmq.SendBack("g", m, 0).With("maxReconsumeTimes", 2))
		m = c.next("g", "%RETRY%g", int64(retries))
		equal(t, "retries and delay", []any{m.Retries, (m.Stored - sentBack) / 1000}, []any{retries + 1, seconds})
	}
	c.do(rmq.SendBack("g", m, 0).With("maxReconsumeTimes", 2))
	dead := c.next("g", "%DLQ%g", 0)
	equal(t, "the dead letter", []any{dead.Body, dead.Born, dead.Properties["ORIGIN_MESSAGE_ID"][16:]},
		[]any{"hard", first.Born, id[16:]})
	delete(dead.Properties, "ORIGIN_MESSAGE_ID")
	delete(dead.Properties, "x-opt-delivery-time")
	equal(t, "its properties", dead.Properties, rmq.Fields{"TAGS": "x", "KEYS": "k", "RETRY_TOPIC": "t"})

	c.do(rmq.SendBack("g", first, -1))
	givenUp := rmq.Send("%RETRY%g", 0, "orderly", rmq.Fields{"DELAY": "5"}).With("l", 2)
	c.do(givenUp.With("j", 3))
	givenUp.Version = 407
	c.do(givenUp.With("j", 2))
	equal(t, "the dead letters", c.read("g", "%DLQ%g"), list("hard", "hard", "orderly", "orderly"))

	first.LogOffset++
	c.unanswered("an offset behind the end", rmq.SendBack("g", first, 1))
	c.unanswered("a malformed request", rmq.SendBack("g", first, 1).With("offset", "x"))
}

func TestDeliverRate(t *testing.T) { bubble.Run(t, testDeliverRate) }

func testDeliverRate(t *testing.T) {
	n := start(t, 1).Node(0)
	c := dial(t, n)
	c.do(sendBatch("t", batchOf(make([]string, 1000)...)))
	api(t, n, "PUT", "vhost-limits/%2F/max-deliver-rate", `{"value": 100}`)
	c, began := dial(t, n), time.Now()
	for offset := int64(0); offset < 1000; {
		offset = c.do(rmq.Pull("g", "t", 0, offset, time.Minute)).Number("nextBeginOffset")
	}
	if took := time.Since(began); took < 7*time.Second || took > 13*time.Second { // on the simulated clock
		t.Fatalf("1000 messages at 100 a second have taken %v", took)
	}
}

func TestStop(t *testing.T) { bubble.Run(t, testStop) }

func testStop(t *testing.T) {
	n := start(t, 1).Node(0)
	c := dial(t, n)
	c.store("t", "m")
	waiting := c.Ask(rmq.Pull("g", "t", 0, 1, time.Minute))
	time.Sleep(time.Second)
	n.Stop()
	equal(t, "the last answer", ends(c.answer(waiting)), "19: next 1 in 0-1")
}
