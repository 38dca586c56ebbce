package rocketmq_test

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/warrenmq/warren/internal/test/bubble"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
)

var be = binary.BigEndian

func TestMessageIsKept(t *testing.T) { bubble.Run(t, testMessageIsKept) }

// A message arrives as it was sent, whichever way it takes.
func testMessageIsKept(t *testing.T) {
	c := dial(t, start(t, 1).Node(0))
	own := rmq.Fields{
		"TAGS": "paid", "KEYS": "k1 k2", "city": "杭州 \"x\"\n", "content-type": "a/b",
		"large": strings.Repeat("x", 31_000),
	}
	for offset, way := range []rmq.Fields{{}, {"DELAY": "1"}, {"TRAN_MSG": "true", "PGROUP": "p"}} {
		id := fmt.Sprint("id", offset)
		way["UNIQ_KEY"] = id
		send := rmq.Send("t", 0, "\x00\x01\x02", own).With("g", 1234).With("h", -77)
		answer := c.do(send.With("i", send.Fields["i"]+rmq.EncodeProperties(way)))
		if way["PGROUP"] != "" {
			equal(t, "the transaction", answer.Fields["transactionId"], id)
			c.do(rmq.EndTransaction(id, true))
		}
		m := c.next("g", "t", int64(offset))
		equal(t, "the message", []any{m.Topic, m.Body, m.Born, m.Flag, m.Retries, m.Properties["UNIQ_KEY"]},
			[]any{"t", "\x00\x01\x02", int64(1234), -77, 0, id})
		for name, value := range own {
			equal(t, name, m.Properties[name], value)
		}
		equal(t, "what would hold the message again", m.Properties["DELAY"]+m.Properties["TRAN_MSG"], "")
	}
}

func batchOf(messages ...string) (body []byte) {
	for _, m := range messages {
		text, properties, _ := strings.Cut(m, ";")
		body = append(be.AppendUint32(append(body, make([]byte, 16)...), uint32(len(text))), text...)
		body = append(be.AppendUint16(body, uint16(len(properties))), properties...)
	}
	return body
}

func sendBatch(topic string, body []byte) rmq.Command {
	send := rmq.Send(topic, 0, string(body), nil).With("m", true)
	send.Code = 320
	return send
}

func TestBatch(t *testing.T) { bubble.Run(t, testBatch) }

func testBatch(t *testing.T) {
	c := dial(t, start(t, 1).Node(0))
	c.store("t", "first")
	answer := c.do(sendBatch("t", batchOf("a", "b;TAGS\x01x", "")))
	equal(t, "the offset", answer.Number("queueOffset"), 1)
	got := c.do(rmq.Pull("g", "t", 0, 2, 0)).Messages()
	equal(t, "from the middle", []any{len(got), got[0].Body, got[0].Properties["TAGS"]}, []any{2, "b", "x"})
	equal(t, "the last id", strings.Split(answer.Fields["msgId"], ",")[2][16:], fmt.Sprintf("%016X", got[1].LogOffset))

	whole := batchOf("c", "d")
	c.expect(sendBatch("t", whole[:len(whole)-1]), 13, "ends too early")
	c.expect(sendBatch("t", nil), 13, "ends too early")
	c.expect(sendBatch("t", batchOf("c", "d;DELAY\x013")), 13, "neither delayed")
	equal(t, "after the refusals", c.read("g", "t"), list("first", "a", "b", ""))
}

func TestCompression(t *testing.T) { bubble.Run(t, testCompression) }

func testCompression(t *testing.T) {
	c, body := dial(t, start(t, 1, "rocketmq.max_message_size = 100000").Node(0)), strings.Repeat("long", 25_000)
	writers := map[int]func(io.Writer) io.WriteCloser{
		0x001: func(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) },
		0x301: func(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) },
		0x101: func(w io.Writer) io.WriteCloser { return lz4.NewWriter(w) },
		0x201: func(w io.Writer) io.WriteCloser { z, _ := zstd.NewWriter(w); return z },
	}
	for flag, newWriter := range writers {
		packed := func(text string) rmq.Command {
			var b bytes.Buffer
			w := newWriter(&b)
			io.WriteString(w, text)
			must(t, w.Close())
			return rmq.Send("t", 0, b.String(), nil).With("f", flag)
		}
		equal(t, "the body", c.next("g", "t", c.do(packed(body)).Number("queueOffset")).Body, body)
		c.expect(packed(body+"!"), 13, "more than 100000 bytes")
		c.expect(rmq.Send("t", 0, "plain text", nil).With("f", flag), 13, "cannot be decompressed")
	}
	c.expect(rmq.Send("t", 0, "", nil).With("f", 0x701), 13, "codec 7")
}

func TestRefusedSends(t *testing.T) { bubble.Run(t, testRefusedSends) }

func testRefusedSends(t *testing.T) {
	n := start(t, 1).Node(0)
	c := dial(t, n)
	c.store("t", "kept")
	api(t, n, "PUT", "queues/%2F/taken", `{"durable": true}`)
	with := func(properties rmq.Fields) rmq.Command { return rmq.Send("t", 0, "m", properties) }
	for _, one := range []struct {
		request rmq.Command
		code    int
		remark  string
	}{
		{rmq.Send("t", 4, "m", nil), 29, "no queue 4"},
		{with(nil).With("e", 1<<32), 29, "no queue"},
		{with(nil).With("e", "x"), 29, "'e' must be a whole number"},
		{rmq.Send("a.b", 0, "m", nil), 29, "characters"},
		{rmq.Send(strings.Repeat("t", 128), 0, "m", nil), 29, "127"},
		{rmq.Send("TBW102", 0, "m", nil), 29, "reserved"},
		{rmq.Send("taken", 0, "m", nil), 29, "taken"},
		{rmq.Send("t", 0, strings.Repeat("m", 4<<20+1), nil), 13, "max_message_size"},
		{with(rmq.Fields{"p": strings.Repeat("x", 32_000)}), 13, "properties"},
		{with(rmq.Fields{strings.Repeat("p", 256): "x"}), 13, "name of a property"},
		{with(rmq.Fields{"DELAY": "soon"}), 13, "DELAY"},
		{with(rmq.Fields{"TIMER_DELAY_SEC": "9223372036854775807"}), 13, "ten years"},
		{with(rmq.Fields{"TRAN_MSG": "true"}), 13, "PGROUP"},
		{with(rmq.Fields{"TRAN_MSG": "true", "PGROUP": "p", "DELAY": "1"}), 13, "cannot have a delay"},
		{rmq.Prepare("t", 0, "m", "p", strings.Repeat("i", 129)), 29, "128"},
		{rmq.EndTransaction("unknown", true), 29, "is unknown"},
		{rmq.CreateTopic("t", 3), 29, "cannot lose any"},
		{rmq.Command{Code: 200050}, 3, "pop consumers"},
		{rmq.Command{Code: 106}, 3, "mqadmin"},
	} {
		c.expect(one.request, one.code, one.remark)
	}
	equal(t, "the messages", c.read("g", "t"), list("kept"))
}

func TestTopics(t *testing.T) { bubble.Run(t, testTopics) }

func testTopics(t *testing.T) {
	c := dial(t, start(t, 1, "rocketmq.auto_create_topics = false").Node(0))
	queues := func(topic string, want int) {
		t.Helper()
		route := string(c.do(rmq.Route(topic)).Body)
		if !strings.Contains(route, fmt.Sprintf(`"readQueueNums":%d,`, want)) || strings.Contains(route, " ") {
			t.Fatalf("the route of %s is %s", topic, route)
		}
	}
	c.expect(rmq.Send("ns%t", 0, "m", nil), 17, "no topic")
	c.expect(rmq.Route("ns%t"), 17, "no topic")
	for _, n := range []int{2, 2, 5} {
		c.do(rmq.CreateTopic("ns%t", n))
		queues("ns%t", n)
	}
	queues("%RETRY%g", 1)
	queues("DefaultCluster_REPLY_TOPIC", 1)
	c.do(rmq.Send("%RETRY%g", 3, "m", nil))
	queues("%RETRY%g", 1)
}

func TestDelays(t *testing.T) { bubble.Run(t, testDelays) }

func testDelays(t *testing.T) {
	b := start(t, 1)
	c, began := dial(t, b.Node(0)), time.Now().UnixMilli()
	delays := []rmq.Fields{
		{"TIMER_DELAY_MS": "20000"}, {"DELAY": "4", "TIMER_DELAY_SEC": "1"}, {"TIMER_DELAY_SEC": "40"},
		{"TIMER_DELIVER_MS": fmt.Sprint(began + 50_000)},
	}
	for i := len(delays) - 1; i >= 0; i-- {
		c.do(rmq.Send("t", 0, fmt.Sprint(i), delays[i]))
	}
	b.Kill()
	b.Restart()
	c = dial(t, b.Node(0))
	for i := range int64(len(delays)) {
		m := c.next("g", "t", i)
		equal(t, "the body and its second", []any{m.Body, (m.Stored - began) / 1000}, []any{fmt.Sprint(i), 20 + 10*i})
	}
}

func TestTransactions(t *testing.T) { bubble.Run(t, testTransactions) }

// Checks go to the producers of the same group and user, on any node, and go on after a failover.
func testTransactions(t *testing.T) {
	b := start(t, 3)
	gone, heir, stranger := dial(t, b.Node(0)), dial(t, b.Node(1)), dialAs(t, b.Node(2), "stranger", ".*")
	for _, id := range list("yes", "no") {
		gone.do(rmq.Prepare("t", 0, "body of "+id, "p", id))
	}
	heir.do(rmq.JoinAsProducer("heir", "p"))
	stranger.do(rmq.JoinAsProducer("stranger", "p"))
	stranger.expect(rmq.EndTransaction("yes", false), 29, "is unknown")
	b.Node(0).Kill()
	for asked := map[string]bool{}; len(asked) < 2; {
		check := heir.request(39)
		id, m := check.Fields["transactionId"], check.Messages()[0]
		equal(t, "the check", list(m.Topic, m.Body, m.Properties["PGROUP"]), list("t", "body of "+id, "p"))
		asked[id] = true
	}
	equal(t, "before the decisions", heir.read("g", "t"), nil)
	heir.Ask(rmq.EndTransaction("no", false).OneWay())
	heir.Ask(rmq.EndTransaction("yes", true).OneWay())
	heir.next("g", "t", 0)
	stranger.silent("a check for another user", func(got rmq.Command) bool { return got.Code == 39 })
	equal(t, "after the decisions", heir.read("g", "t"), list("body of yes"))
	heir.expect(rmq.Prepare("t", 0, "another", "p", "yes"), 29, "already committed")
	heir.expect(rmq.Prepare("t", 0, "another", "p", "no"), 29, "already rolled back")
}

func TestRequestAndReply(t *testing.T) { bubble.Run(t, testRequestAndReply) }

func testRequestAndReply(t *testing.T) {
	b := start(t, 3)
	requester, replier := dial(t, b.Node(0)), dial(t, b.Node(1))
	requester.do(rmq.Send("t", 0, "ping", rmq.Fields{"REPLY_TO_CLIENT": "client@1", "CORRELATION_ID": "7"}))
	request := replier.next("g", "t", 0)
	replier.do(rmq.Reply(request, "pong"))
	reply := requester.request(326)
	properties := rmq.ParseProperties([]byte(reply.Fields["properties"]))
	equal(t, "the reply", list(string(reply.Body), properties["CORRELATION_ID"]), list("pong", "7"))
	request.Properties["REPLY_TO_CLIENT"] = "client@1"
	replier.expect(rmq.Reply(request, "pong"), 1, "nobody waits")
}

func TestPassingARequestOn(t *testing.T) { bubble.Run(t, testPassingARequestOn) }

func testPassingARequestOn(t *testing.T) {
	c := dial(t, start(t, 1).Node(0))
	c.do(rmq.Send("first", 0, "ping", rmq.Fields{"amqp.reply_to": "answers"}))
	properties := c.next("g", "first", 0).Properties
	c.do(rmq.Send("second", 0, "ping", properties))
	equal(t, "the address", c.next("g", "second", 0).Properties["REPLY_TO_CLIENT"], "answers")

	properties["REPLY_TO_CLIENT"] = "client@1" // it asks a question of its own with the same message
	c.do(rmq.Send("third", 0, "ping", properties))
	c.do(rmq.Reply(c.next("g", "third", 0), "pong"))
	equal(t, "the reply", string(c.request(326).Body), "pong")
}

func TestAlarm(t *testing.T) { bubble.Run(t, testAlarm) }

// During an alarm a send fails and is not stored later. A one-way send waits. The same connection goes on consuming.
func testAlarm(t *testing.T) {
	b := start(t, 1)
	c := dial(t, b.Node(0))
	c.store("t", "before")
	c.do(rmq.Prepare("t", 0, "committed", "p", "id"))
	b.Block()
	c.Ask(rmq.Send("t", 0, "one-way", nil).OneWay())
	c.expect(rmq.Send("t", 0, "failed", nil), 14, "alarm")
	c.expect(rmq.Send("t", 0, "failed", rmq.Fields{"DELAY": "1"}), 14, "alarm")
	c.unanswered("a message that is sent back", rmq.SendBack("g", c.next("g", "t", 0), -1))
	c.do(rmq.Commit("g", "t", 0, 1))
	c.do(rmq.EndTransaction("id", true))
	c.next("g", "t", 1)
	held := c.Ask(rmq.Send("t", 0, "held", nil))
	c.do(rmq.Route("t"))
	b.Unblock()
	equal(t, "the held send", c.answer(held).Code, 0)
	equal(t, "the messages", c.read("g", "t"), list("before", "committed", "one-way", "held"))
}

func TestWithoutMajority(t *testing.T) { bubble.Run(t, testWithoutMajority) }

// A node that is alone confirms nothing, and then sends its clients away.
func testWithoutMajority(t *testing.T) {
	b := start(t, 3)
	c, waiting := dial(t, b.Node(0)), dial(t, b.Node(0))
	c.store("t", "confirmed")
	waiting.do(rmq.Join("a", "g"))
	waiting.do(rmq.Commit("g", "t", 0, 0))
	b.Node(1).Kill()
	b.Node(2).Kill()
	query := waiting.Ask(rmq.QueryOffset("g", "t", 0))
	if answer, err := c.Call(rmq.Send("t", 0, "m", nil)); err == nil && answer.Code != 14 {
		t.Fatalf("answer %d %q", answer.Code, answer.Remark)
	}
	if answer, err := waiting.Answer(query); err != io.EOF && answer.Fields["offset"] != "0" {
		t.Fatalf("the question for an offset gets %d %q, error %v", answer.Code, answer.Remark, err)
	}
	waiting.closed()
}

func TestBusyAndLoneClients(t *testing.T) { bubble.Run(t, testBusyAndLoneClients) }

// After a burst, a client with one message at a time waits once. The clock is simulated.
func testBusyAndLoneClients(t *testing.T) {
	n := start(t, 1).Node(0)
	producer, consumer := dial(t, n), dial(t, n)
	producer.store("t", "first")
	var burst []byte
	for range 15 {
		burst = append(burst, rmq.Send("t", 0, "burst", nil).Frame()...)
	}
	producer.Write(burst)
	for range 15 {
		equal(t, "a send of the burst", producer.answer(0).Code, 0)
	}
	equal(t, "the first pull", len(consumer.do(rmq.Pull("g", "t", 0, 0, time.Minute)).Messages()), 16)
	for round := range int64(5) {
		began := time.Now()
		producer.store("t", "alone")
		stored := time.Now()
		consumer.next("g", "t", 16+round)
		const delay = 2 * time.Millisecond // more than the network takes for a request and its answer
		equal(t, "whether the send has waited", stored.Sub(began) >= delay, round == 0)
		equal(t, "whether a later pull has waited", round > 0 && time.Since(stored) >= delay, false)
	}
}
