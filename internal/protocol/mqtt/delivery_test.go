package mqtt_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// Filters match as the specification says, although routing keys have dots and stars.
func TestFiltersMatchTopics(t *testing.T) { bubble.Run(t, testFiltersMatchTopics) }

func testFiltersMatchTopics(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	topics := []string{"a", "a/b", "a/b.c", "a.b", "a/*", "a//c", "/a", "$a/b", "v1.0/10.0.0.1/x",
		"1.1/2.2/3.3/4.4/5.5"}
	for filter, want := range map[string]string{
		"#":               "a a/b a/b.c a.b a/* a//c /a v1.0/10.0.0.1/x 1.1/2.2/3.3/4.4/5.5",
		"a/#":             "a a/b a/b.c a/* a//c",
		"+":               "a a.b",
		"+/+":             "a/b a/b.c a/* /a",
		"a/*":             "a/*",
		"a/b":             "a/b",
		"a.b":             "a.b",
		"a/b/c":           "",
		"+/+/+/+/+/+":     "",
		"1/+/+/+/+/+":     "",
		"1.1/+/3.3/+/5.5": "1.1/2.2/3.3/4.4/5.5",
		"1.1/+/3.3/+/6.6": "",
		"a/+/c":           "a//c",
		"$a/+":            "$a/b",
		"v1.0/+/x":        "v1.0/10.0.0.1/x",
		"+/2.2/+/+/+":     "1.1/2.2/3.3/4.4/5.5",
		"$share/g/a/+":    "a/b a/b.c a/*",
		"$share/g/+/b":    "a/b",
		"$share/g/a/b/":   "",
	} {
		for qos := range uint8(3) {
			d := connect(t, n, options{})
			d.subscribe(mqttclient.SubscriptionOptions(qos), filter)
			for _, topic := range topics {
				d.publish(message(topic, "", qos))
			}
			d.subscribe(mqttclient.SubscriptionOptions(qos), "$end")
			d.publish(message("$end", "", qos))
			var got []string
			for r := d.receive(); string(r.Topic) != "$end"; r = d.receive() {
				got = append(got, string(r.Topic))
			}
			equal(t, fmt.Sprint(filter, " at QoS ", qos), strings.Join(got, " "), want)
			d.leave()
		}
	}
}

func TestOverlappingFiltersGiveOneCopy(t *testing.T) {
	bubble.Run(t, testOverlappingFiltersGiveOneCopy)
}

func testOverlappingFiltersGiveOneCopy(t *testing.T) {
	d := connect(t, warrentest.Start(bubble.Host{TB: t}).Node(0), options{})
	must(t, d.Subscribe(0, number(mqttclient.SubscriptionID, 7), "t/#"))
	must(t, d.Subscribe(2, number(mqttclient.SubscriptionID, 300), "t/a"))
	d.expect(mqttclient.TypeSuback)
	d.expect(mqttclient.TypeSuback)
	d.publish(message("t/a", "both", 2))
	r := d.receive()
	equal(t, "the message", show(r), "t/a=both 2")
	equal(t, "its identifiers", r.Properties,
		slices.Concat(number(mqttclient.SubscriptionID, 7), number(mqttclient.SubscriptionID, 300)))
	d.publish(message("t/b", "one", 2))
	d.gets("t/b=one 0")
	d.subscribe(1|mqttclient.NoLocal, "t/a")
	d.publish(message("t/a", "own", 1))
	d.publish(message("t/b", "end", 1))
	d.gets("t/a=own 0", "t/b=end 0")
}

// The messages that were in the queue for QoS 0 before a second filter have no other copy.
func TestNewFilterKeepsTheBacklog(t *testing.T) { bubble.Run(t, testNewFilterKeepsTheBacklog) }

func testNewFilterKeepsTheBacklog(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	o := persistent("d")
	o.Properties = number(mqttclient.ReceiveMaximum, 1)
	d := connect(t, n, o)
	d.subscribe(0, "t/#")
	d.subscribe(1, "window")
	d.publish(message("window", "", 1))
	blocking := d.expect(mqttclient.TypePublish)
	d.publish(message("t/a", "waiting", 1))
	d.subscribe(1, "t/a")
	must(t, d.Ack(mqttclient.TypePuback, blocking.ID, 0))
	d.gets("t/a=waiting 0")
	d.publish(message("t/a", "both", 1))
	d.gets("t/a=both 1")
	d.publish(message("t/b", "end", 1))
	d.gets("t/b=end 0")
}

// Deliveries without an acknowledgement must not use up the window.
func TestReceiveMaximumReplacesThePrefetch(t *testing.T) {
	bubble.Run(t, testReceiveMaximumReplacesThePrefetch)
}

func testReceiveMaximumReplacesThePrefetch(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d, p := connect(t, n, options{Properties: number(mqttclient.ReceiveMaximum, 1000)}), connect(t, n, options{})
	d.subscribe(1, "t")
	for range 30 {
		p.publish(message("t", "", 1))
		d.expect(mqttclient.TypePublish)
	}
}

func TestReceiveMaximum(t *testing.T) { bubble.Run(t, testReceiveMaximum) }

func testReceiveMaximum(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	for _, o := range []options{{}, persistent("l")} {
		o.Properties = number(mqttclient.ReceiveMaximum, 2)
		d := connect(t, n, o)
		d.subscribe(2, "t")
		for i := range 5 {
			d.publish(message("t", fmt.Sprint(i), 0))
			d.gets(fmt.Sprintf("t=%d 0", i))
		}
		for range 3 {
			d.publish(message("t", "", 1))
		}
		first := d.expect(mqttclient.TypePublish)
		d.expect(mqttclient.TypePublish)
		d.ping()
		equal(t, "further messages", len(d.early), 0)
		must(t, d.Ack(mqttclient.TypePuback, first.ID, 0))
		d.gets("t= 1")
		d.leave()
	}
}

func TestPropertiesArriveUnchanged(t *testing.T) { bubble.Run(t, testPropertiesArriveUnchanged) }

func testPropertiesArriveUnchanged(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d, queue := connect(t, n, options{}), tap(t, channel(t, n), "t")
	d.subscribe(1, "t")
	user := func(name, value string) []byte { return mqttclient.AppendUserProperty(nil, name, value) }
	data := func(p mqttclient.Property, value string) []byte { return mqttclient.AppendData(nil, p, value) }
	for _, c := range []struct {
		properties [][]byte
		headers    amqp.Table
	}{
		{[][]byte{number(mqttclient.PayloadFormat, 1), data(mqttclient.ContentType, "text"),
			data(mqttclient.CorrelationData, "7")}, amqp.Table{"x-body-type": "text"}},
		{[][]byte{user("x-correlation-id", "own"), user("amqp.type", "t")}, amqp.Table{"x-correlation-id": "own"}},
		{[][]byte{data(mqttclient.ResponseTopic, "r/1"), user("b", "1"), user("a", "")},
			amqp.Table{"x-reply-to-topic": "r.1", "b": "1", "a": ""}},
		{[][]byte{data(mqttclient.CorrelationData, "\x00\xff")}, amqp.Table{"x-correlation-id": []byte{0, 255}}},
		{[][]byte{data(mqttclient.ResponseTopic, "r.1/2")}, amqp.Table{"x-reply-to-topic": "r.1.2"}},
		{[][]byte{user("a", "1"), user("a", "2")}, amqp.Table{"a": "1"}},
		{[][]byte{user("BCC", "secret"), user(strings.Repeat("n", 256), "")}, nil},
		{[][]byte{data(mqttclient.ContentType, strings.Repeat("c", 256))}, nil},
	} {
		p := message("t", "", 1)
		p.Properties = slices.Concat(c.properties...)
		d.publish(p)
		equal(t, "the properties", d.receive().Properties, p.Properties)
		equal(t, "the headers", (<-queue).Headers, c.headers)
	}
}

// A client must disconnect after a string that is not UTF-8. It would then get the same message again and again.
func TestMessagesOfAMQPAreMadeLegal(t *testing.T) { bubble.Run(t, testMessagesOfAMQPAreMadeLegal) }

func testMessagesOfAMQPAreMadeLegal(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	ch := channel(t, n)
	api(t, n, "PUT", "policies/%2F/dead", `{"pattern": "^mqtt-", "definition": {"dead-letter-exchange": "amq.topic",
		"dead-letter-routing-key": "$dead"}}`)
	o := persistent("d")
	o.Properties = number(mqttclient.MaximumPacketSize, 100)
	d, dead := connect(t, n, o), tap(t, ch, "$dead")
	d.subscribe(1, "#")
	for key, body := range map[string]string{"": "", "a+b": "", "\xff": "", "large": strings.Repeat("x", 100)} {
		publishAMQP(t, ch, key, amqp.Publishing{Body: []byte(body)})
		equal(t, "the dead letter", (<-dead).Headers["x-first-death-reason"], "rejected")
	}
	publishAMQP(t, ch, "a.b", amqp.Publishing{
		ContentType: "\xff", CorrelationId: "1", Expiration: "60000", Timestamp: time.Unix(1, 0),
		Headers: amqp.Table{"bad": "\x00", "x-correlation-id": []byte("2"), "x-reply-to-topic": "#", "n": 1.5},
	})
	r := d.receive()
	equal(t, "the message", show(r), "a/b= 1")
	equal(t, "its properties", r.Properties, slices.Concat(number(mqttclient.MessageExpiry, 60),
		mqttclient.AppendData(nil, mqttclient.CorrelationData, "1"), mqttclient.AppendUserProperty(nil, "n", "1.5")))
}

func TestTheTopicIsTheKeyThatMatched(t *testing.T) { bubble.Run(t, testTheTopicIsTheKeyThatMatched) }

func testTheTopicIsTheKeyThatMatched(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d := connect(t, n, options{})
	d.subscribe(1, "b/+")
	publishAMQP(t, channel(t, n), "a", amqp.Publishing{Headers: amqp.Table{"CC": []any{"c", "b.1"}}})
	d.gets("b/1= 0")
}

func TestTopicAliasesTowardTheClient(t *testing.T) { bubble.Run(t, testTopicAliasesTowardTheClient) }

func testTopicAliasesTowardTheClient(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d := connect(t, n, options{Properties: number(mqttclient.TopicAliasMaximum, 1)})
	d.subscribe(0, "+")
	for _, c := range [][2]string{{"a", "a 1"}, {"b", "b 0"}, {"a", " 1"}} {
		d.publish(message(c[0], "", 0))
		r := d.receive()
		equal(t, "topic and alias", fmt.Sprintf("%s %d", r.Topic, r.Properties.Number(mqttclient.TopicAlias, 0)), c[1])
	}
}

func TestSessionOutlastsARestart(t *testing.T) { bubble.Run(t, testSessionOutlastsARestart) }

func testSessionOutlastsARestart(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d := connect(t, n, persistent("d"))
	must(t, d.Subscribe(2|mqttclient.RetainAsPublished|mqttclient.NoLocal, number(mqttclient.SubscriptionID, 5),
		"v1.0/+"))
	d.expect(mqttclient.TypeSuback)
	d.subscribe(1, "$share/g/work", "gone")
	must(t, d.Unsubscribe("gone", "never"))
	equal(t, "the UNSUBACK", d.expect(mqttclient.TypeUnsuback).Codes,
		[]mqttclient.Code{0, mqttclient.NoSubscriptionExisted})
	d.leave()
	p := connect(t, n, options{})
	p.publish(retained("v1.0/a.b", "kept", 2))
	equal(t, "after UNSUBSCRIBE", p.publish(message("gone", "", 1)), mqttclient.NoMatchingSubscribers)
	n.Kill()
	n.Start()

	d = connect(t, n, persistent("d"))
	equal(t, "the session is present", d.connack.SessionPresent, true)
	r := d.receive()
	equal(t, "the message", strings.TrimSuffix(show(r), " dup"), "v1.0/a.b=kept 2 retain")
	equal(t, "its identifier", r.Properties.Number(mqttclient.SubscriptionID, 0), 5)
	d.publish(message("v1.0/own", "", 1))
	d.publish(message("work", "shared", 1))
	d.gets("work=shared 1")
	must(t, d.Unsubscribe("v1.0/+"))
	d.expect(mqttclient.TypeUnsuback)
	equal(t, "after UNSUBSCRIBE", d.publish(message("v1.0/a", "", 1)), mqttclient.NoMatchingSubscribers)

	must(t, d.Disconnect(0, number(mqttclient.SessionExpiry, 0)))
	equal(t, "queues are left", hasQueue(t, n, "dqos1") || hasQueue(t, n, "$share/g/work"), false)
}

func TestSessionExpires(t *testing.T) { bubble.Run(t, testSessionExpires) }

func testSessionExpires(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d := connect(t, n, persistent("d"))
	d.subscribe(0, "t")
	must(t, d.Disconnect(0, number(mqttclient.SessionExpiry, 1)))
	wait.Until(t, "the queues expire", func() bool { return !hasQueue(t, n, "dqos0") && !hasQueue(t, n, "dqos1") })
	equal(t, "the session is present", connect(t, n, persistent("d")).connack.SessionPresent, false)
}

func TestSharedSubscription(t *testing.T) { bubble.Run(t, testSharedSubscription) }

func testSharedSubscription(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	one := options{Properties: number(mqttclient.ReceiveMaximum, 1)}
	a, b, p := connect(t, n, one), connect(t, n, one), connect(t, n, options{})
	equal(t, "the granted QoS", a.subscribe(2, "$share/g/t"), []mqttclient.Code{1})
	b.subscribe(0, "$share/g/t")
	b.subscribe(1, "$share/g/t")
	_, q := api(t, n, "GET", queuePath("$share/g/t"), "")
	equal(t, "the queue's expiry after a crash", fmt.Sprint(q["arguments"]), "map[x-expires:60000]")
	p.publish(message("t", "", 2))
	p.publish(message("t", "", 2))
	a.expect(mqttclient.TypePublish)
	b.gets("t= 1")
	a.Close()
	b.gets("t= 1 dup")
	b.leave()
	wait.Until(t, "the group's queue is deleted", func() bool { return !hasQueue(t, n, "$share/g/t") })

	c, d := connect(t, n, persistent("c")), connect(t, n, persistent("d"))
	c.subscribe(1, "$share/g/t")
	d.subscribe(1, "$share/g/t")
	d.leave()
	must(t, c.Unsubscribe("$share/g/t"))
	c.expect(mqttclient.TypeUnsuback)
	p.publish(message("t", "for the absent member", 1))
	connect(t, n, persistent("d")).gets("t=for the absent member 1")
	connect(t, n, options{ClientID: "d"})
	equal(t, "the queue is left", hasQueue(t, n, "$share/g/t"), false)
}

func TestSubscriptionsAreLimited(t *testing.T) { bubble.Run(t, testSubscriptionsAreLimited) }

func testSubscriptionsAreLimited(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("mqtt.max_subscriptions = 2")).Node(0)
	d := connect(t, n, options{})
	equal(t, "the SUBACK", d.subscribe(1, "a", strings.Repeat("f", 256), "b", "c", "$share/g/c", "a"),
		[]mqttclient.Code{1, 0x8f, 1, 0x97, 0x97, 1})
}

func TestRetainedMessages(t *testing.T) { bubble.Run(t, testRetainedMessages) }

func testRetainedMessages(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d := connect(t, n, options{})
	d.publish(retained("r/1", "old", 1))
	d.publish(retained("r/1", "new", 2))
	d.publish(retained("r/2", "cleared", 1))
	d.publish(retained("r/2", "", 1))
	d.publish(retained("r/3.0", "low", 0))
	all := []string{"r/1=new 1 retain", "r/3.0=low 0 retain"}
	for _, c := range []struct {
		filter  string
		options mqttclient.SubscriptionOptions
		want    []string
	}{
		{"r/+", 1 | mqttclient.RetainedIfNew, all}, {"r/+", 1 | mqttclient.RetainedIfNew, nil}, {"r/+", 1, all},
		{"r/#", 1 | mqttclient.RetainedNever, nil}, {"$share/g/r/+", 1, nil}, {"r/1", 2, []string{"r/1=new 2 retain"}},
	} {
		d.subscribe(c.options, c.filter, "end")
		d.gets(c.want...)
		d.publish(message("end", "", 1))
		d.gets("end= 1")
	}
}

// Many retained messages come in pages, so a length limit drops none.
func TestManyRetainedMessages(t *testing.T) {
	for _, limit := range []string{`"max-length": 1`, `"max-length": 400`, `"max-length-bytes": 10`} {
		t.Run(limit, func(t *testing.T) { bubble.Run(t, func(t *testing.T) { testManyRetainedMessages(t, limit) }) })
	}
}

func testManyRetainedMessages(t *testing.T, limit string) {
	const count = 600
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	api(t, n, "PUT", "policies/%2F/short", `{"pattern": "^mqtt-subscription-", "definition": {`+limit+`}}`)
	p, body := connect(t, n, options{}), "x"
	for i := range count {
		must(t, p.Publish(retained(fmt.Sprintf("r/%03d", i), body, 0)))
	}
	p.publish(retained("r/last", "old", 1))
	for qos := range mqttclient.SubscriptionOptions(2) {
		d := connect(t, n, options{Properties: number(mqttclient.ReceiveMaximum, 1)})
		d.subscribe(qos, "r/+")
		for i := range count {
			equal(t, "the topic", string(d.receive().Topic), fmt.Sprintf("r/%03d", i))
		}
		equal(t, "the last topic", string(d.receive().Topic), "r/last")
		d.leave()
	}
}
