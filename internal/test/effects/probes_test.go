package effects

import (
	"fmt"
	"io"
	"strings"
	"time"

	goamqp "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	. "github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/streamclient"
)

var (
	prepare  = object{"x-transaction": "prepare", "x-transaction-id": "t"}
	rollback = object{"x-transaction": "rollback", "x-transaction-id": "t"}
)

// prepared is p after guest has published a prepared message.
func prepared(p probe) probe {
	return func(r *rig) func() {
		r.call("guest", "POST", "exchanges/%2F/amq.default/publish", message("q", "prepared", prepare))
		return p(r)
	}
}

// withHistory is p after a message was published to the recent-history exchange "history".
func withHistory(p probe) probe {
	return func(r *rig) func() {
		r.admin("PUT", "exchanges/%2F/history", object{"type": "x-recent-history"})
		r.admin("POST", "exchanges/%2F/history/publish", message("", string(r.body), nil))
		return p(r)
	}
}

func connect091(r *rig) *amqp.Connection {
	conn, err := amqp.Open(r.dial(amqpPort), amqp.Config{Vhost: "/", Locale: "en_US",
		SASL: []amqp.Authentication{&amqp.PlainAuth{Username: "guest", Password: "guest"}}})
	r.must(err)
	return conn
}

func by091(act func(r *rig, ch *amqp.Channel)) probe {
	return func(r *rig) func() {
		ch := open(r, connect091(r))
		return func() { act(r, ch) }
	}
}

func publish091(key string, headers object) probe {
	return by091(func(r *rig, ch *amqp.Channel) {
		ch.Publish("", key, false, false, amqp.Publishing{Headers: headers, Body: r.body})
	})
}

var amqp091 = protocol{"AMQP 0-9-1", map[Effect][]probe{
	Publish: {publish091("q", nil), publish091("q", prepare), by091(func(r *rig, ch *amqp.Channel) {
		ch.Tx()
		ch.Publish("", "q", false, false, amqp.Publishing{Body: r.body})
		ch.TxCommit()
	}), by091(func(_ *rig, ch *amqp.Channel) {
		ch.Publish("", "q", false, false, amqp.Publishing{Body: make([]byte, 1<<20)})
	})},
	Replay: {withHistory(by091(func(_ *rig, ch *amqp.Channel) { ch.QueueBind("q", "", "history", false, nil) }))},
	Decide: {prepared(publish091("amq.transactions", rollback))},

	DeclareQueue: {by091(func(_ *rig, ch *amqp.Channel) { ch.QueueDeclare("new", true, false, false, false, nil) })},
	DeleteQueue:  {by091(func(_ *rig, ch *amqp.Channel) { ch.QueueDelete("q", false, false, false) })},
	DeclareExchange: {by091(func(_ *rig, ch *amqp.Channel) {
		ch.ExchangeDeclare("new", "direct", true, false, false, false, nil)
	})},
	DeleteExchange: {by091(func(_ *rig, ch *amqp.Channel) { ch.ExchangeDelete("x", false, false) })},
	Bind:           {by091(func(_ *rig, ch *amqp.Channel) { ch.QueueBind("q", "new", "x", false, nil) })},
	Unbind:         {by091(func(_ *rig, ch *amqp.Channel) { ch.QueueUnbind("q", "k", "x", nil) })},
	Purge:          {by091(func(_ *rig, ch *amqp.Channel) { ch.QueuePurge("q", false) })},
}, []Effect{
	Defer, Append, Retain, Move, CopyRetained, Will, StoreOffset, Record, AlterQueue, PurgeDelayed, DeleteRecords,
	DeleteGroup, DeleteOffsets, AbortTransaction,
}}

// by10 sends a message to an address. The body is that of the rig, unless the message has a value.
func by10(to string, m goamqp.Message) probe {
	return func(r *rig) func() {
		ctx := r.Context()
		conn, err := goamqp.NewConn(ctx, r.dial(amqpPort),
			&goamqp.ConnOptions{SASLType: goamqp.SASLTypePlain("guest", "guest"), IdleTimeout: -1})
		r.must(err)
		session, err := conn.NewSession(ctx, nil)
		r.must(err)
		paired, m := map[string]any{"paired": true}, m
		sender, err := session.NewSender(ctx, to, &goamqp.SenderOptions{Name: "link", Properties: paired})
		r.must(err)
		if m.Value == nil {
			m.Data = [][]byte{r.body}
		} else {
			_, err := session.NewReceiver(ctx, to, &goamqp.ReceiverOptions{Name: "link", Properties: paired})
			r.must(err)
		}
		return func() { sender.Send(ctx, &m, nil) }
	}
}

func manage10(method, path string, fields object) probe {
	return by10("/management", goamqp.Message{Value: fields,
		Properties: &goamqp.MessageProperties{MessageID: "1", Subject: &method, To: &path, ReplyTo: new("$me")}})
}

var amqp10 = protocol{"AMQP 1.0", map[Effect][]probe{
	Publish: {by10("/queues/q", goamqp.Message{}), func(r *rig) func() {
		later := goamqp.Annotations{"x-opt-delivery-time": time.Now().Add(time.Hour).UnixMilli()}
		scheduled := by10("/queues/q", goamqp.Message{Annotations: later})
		scheduled(r)() // the first one creates the exchange
		return scheduled(r)
	}},
	Replay: {withHistory(manage10("POST", "/bindings", object{"source": "history", "destination_queue": "q"}))},
	Decide: {prepared(by10("/queues/amq.transactions", goamqp.Message{ApplicationProperties: rollback}))},

	DeclareQueue:    {manage10("PUT", "/queues/new", object{})},
	DeleteQueue:     {manage10("DELETE", "/queues/q", object{})},
	DeclareExchange: {manage10("PUT", "/exchanges/new", object{})},
	DeleteExchange:  {manage10("DELETE", "/exchanges/x", object{})},
	Bind: {manage10("POST", "/bindings",
		object{"source": "x", "destination_queue": "q", "binding_key": "new"})},
	Unbind: {manage10("DELETE", "/bindings/src=x;dstq=q;key=k;args=", object{})},
	Purge:  {manage10("DELETE", "/queues/q/messages", object{})},
}, []Effect{
	Defer, Append, Retain, Move, CopyRetained, Will, StoreOffset, Record, AlterQueue, PurgeDelayed, DeleteRecords,
	DeleteGroup, DeleteOffsets, AbortTransaction,
}}

func connectStream(r *rig) *streamclient.Conn {
	c := streamclient.New(r.dial(streamPort))
	r.Cleanup(c.Close)
	_, err := c.Login("")
	r.must(err)
	return c
}

func byStream(key wire.Key, fields func(wire.Frame) wire.Frame) probe {
	return func(r *rig) func() {
		c := connectStream(r)
		return func() { c.Send(fields(streamclient.Request(key))) }
	}
}

var (
	createSuperStream = byStream(wire.CreateSuperStream, func(f wire.Frame) wire.Frame {
		return f.Text("new").Count(1).Text("new-0").Count(1).Text("0").Properties(nil)
	})
	deleteSuperStream probe = func(r *rig) func() {
		createSuperStream(r)()
		return byStream(wire.DeleteSuperStream, func(f wire.Frame) wire.Frame { return f.Text("new") })(r)
	}
)

var stream = protocol{"streams", map[Effect][]probe{
	Append: {func(r *rig) func() {
		c := connectStream(r)
		c.Expect(r, streamclient.Request(wire.DeclarePublisher).U8(0).Text("").Text("s"), wire.OK)
		return func() { c.Publish(0, 1, r.body) }
	}},
	StoreOffset: {func(r *rig) func() {
		c := connectStream(r)
		return func() { c.Send(wire.Begin(nil, wire.StoreOffset).Text("name").Text("s").U64(1)) }
	}},

	DeclareQueue:    {byStream(wire.Create, func(f wire.Frame) wire.Frame { return f.Text("new").Properties(nil) })},
	DeleteQueue:     {byStream(wire.Delete, func(f wire.Frame) wire.Frame { return f.Text("s") })},
	DeclareExchange: {createSuperStream}, Bind: {createSuperStream}, DeleteExchange: {deleteSuperStream},
}, []Effect{
	Defer, Publish, Retain, Decide, Move, CopyRetained, Will, Record, AlterQueue, Unbind, Purge, PurgeDelayed,
	DeleteRecords, DeleteGroup, DeleteOffsets, Replay, AbortTransaction,
}}

// connectMQTT connects a client whose packets nobody reads.
func connectMQTT(r *rig, o mqttclient.Options) *mqttclient.Client {
	c := mqttclient.New(r.dial(mqttPort), mqttclient.V5)
	o.User, o.Password = "guest", "guest"
	c.Write(o.Packet())
	c.Next()
	go io.Copy(io.Discard, c) // ends with the connection
	return c
}

var persistent = mqttclient.Options{ClientID: "c", Resume: true, Expiry: 3600}

func publishMQTT(o mqttclient.Options, qos uint8, retain bool, topic string) probe {
	return func(r *rig) func() {
		c := connectMQTT(r, o)
		first := mqttclient.Publish{Topic: []byte("t"), ID: 1, QoS: qos, Retain: true, Payload: []byte("first")}
		c.Publish(first) // creates the system queues
		p := mqttclient.Publish{Topic: []byte(topic), ID: 2, QoS: qos, Retain: retain, Payload: r.body}
		return func() { c.Publish(p) }
	}
}

// subscribed is a probe for a persistent session that has subscribed to the topic "old".
func subscribed(act func(*rig, *mqttclient.Client)) probe {
	return func(r *rig) func() {
		c := connectMQTT(r, persistent)
		c.Subscribe(1, nil, "old")
		return func() { act(r, c) }
	}
}

var mqtt = protocol{"MQTT", map[Effect][]probe{
	Publish: {
		publishMQTT(mqttclient.Options{}, 1, false, "t"),
		publishMQTT(mqttclient.Options{}, 2, false, "t"),
		publishMQTT(persistent, 2, false, "t"),
	},
	Retain: {publishMQTT(mqttclient.Options{}, 1, true, "nobody")},
	CopyRetained: {func(r *rig) func() {
		connectMQTT(r, mqttclient.Options{}).Publish(
			mqttclient.Publish{Topic: []byte("old"), Payload: r.body, Retain: true, QoS: 1, ID: 1})
		r.settle()
		return subscribed(func(_ *rig, c *mqttclient.Client) { c.Subscribe(1, nil, "old") })(r)
	}},
	Will: {func(r *rig) func() {
		connectMQTT(r, mqttclient.Options{Will: &mqttclient.Publish{Topic: []byte("nobody")}}) // creates the store
		// A will is small, and exceeds the allowance by its many queues.
		const payload = 60_000
		for i := range len(r.body) / payload {
			r.admin("PUT", fmt.Sprint("queues/%2F/f", i), object{})
			r.admin("POST", fmt.Sprint("bindings/%2F/e/amq.topic/q/f", i), object{"routing_key": "t"})
		}
		will := &mqttclient.Publish{Topic: []byte("t"), Payload: r.body[:min(len(r.body), payload)], QoS: 1}
		return func() { connectMQTT(r, mqttclient.Options{Will: will}).Close() }
	}},
	Record: {func(r *rig) func() { // a member of a share group gets an entry
		c := connectMQTT(r, persistent)
		return func() { c.Subscribe(1, nil, "$share/g/t") }
	}},

	DeclareQueue: {func(r *rig) func() { return func() { connectMQTT(r, persistent) } }},
	AlterQueue: {subscribed(func(_ *rig, c *mqttclient.Client) {
		c.Write(mqttclient.Disconnect(0, []byte{0x11, 0, 0, 9, 0})) // another Session Expiry Interval
	})},
	DeleteQueue: {subscribed(func(_ *rig, c *mqttclient.Client) {
		c.Write(mqttclient.Disconnect(0, []byte{0x11, 0, 0, 0, 0}))
	})},
	Bind:   {subscribed(func(_ *rig, c *mqttclient.Client) { c.Subscribe(1, nil, "new") })},
	Unbind: {subscribed(func(_ *rig, c *mqttclient.Client) { c.Unsubscribe("old") })},
}, []Effect{
	Defer, Append, Decide, Move, StoreOffset, DeclareExchange, DeleteExchange, Purge, PurgeDelayed, DeleteRecords,
	DeleteGroup, DeleteOffsets, Replay, AbortTransaction,
}}

// bySTOMP sends the frames of setup, and those of act as the action. BODY stands for the body of the rig.
func bySTOMP(setup, act string) probe {
	return func(r *rig) func() {
		nc := r.dial(stompPort)
		go io.Copy(io.Discard, nc) // ends with the connection
		io.WriteString(nc, "CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\x00"+setup)
		return func() { io.WriteString(nc, strings.ReplaceAll(act, "BODY", string(r.body))) }
	}
}

const durableSTOMP = "destination:/topic/t\nid:1\ndurable:true\nauto-delete:false\nx-queue-name:new\n\n\x00"

var stomp = protocol{"STOMP", map[Effect][]probe{
	Publish: {
		bySTOMP("", "SEND\ndestination:/amq/queue/q\n\nBODY\x00"),
		bySTOMP("BEGIN\ntransaction:t\n\n\x00",
			"SEND\ndestination:/amq/queue/q\ntransaction:t\n\nBODY\x00COMMIT\ntransaction:t\n\n\x00"),
	},
	Replay: {withHistory(bySTOMP("SUBSCRIBE\ndestination:/queue/new\nid:0\n\n\x00UNSUBSCRIBE\nid:0\n\n\x00",
		"SUBSCRIBE\ndestination:/exchange/history\nid:1\nack:client\nx-queue-name:new\n"+
			"durable:true\nauto-delete:false\n\n\x00"))},
	Decide: {prepared(bySTOMP("",
		"SEND\ndestination:/amq/queue/amq.transactions\nx-transaction:rollback\nx-transaction-id:t\n\nBODY\x00"))},

	DeclareQueue: {bySTOMP("", "SUBSCRIBE\ndestination:/queue/new\nid:1\n\n\x00")},
	DeleteQueue:  {bySTOMP("SUBSCRIBE\n"+durableSTOMP, "UNSUBSCRIBE\n"+durableSTOMP)},
	Bind:         {bySTOMP("", "SUBSCRIBE\n"+durableSTOMP)},
}, []Effect{
	Defer, Append, Retain, Move, CopyRetained, Will, StoreOffset, Record, AlterQueue, DeclareExchange, DeleteExchange,
	Unbind, Purge, PurgeDelayed, DeleteRecords, DeleteGroup, DeleteOffsets, AbortTransaction,
}}

// withTopic makes a topic t with one record, and a group g with an offset.
func withTopic(r *rig) *kafkarequest.Conn {
	c := kafkarequest.Dial(r.T, address(kafkaPort))
	c.CreateTopic("t", 1)
	c.Produce("t", 0, c.NewProducer(), 0, "first")
	c.Commit("g", "t", 0, 0)
	return c
}

func byKafka(version int16, request func(*rig) kmsg.Request) probe {
	return func(r *rig) func() {
		c, req := withTopic(r), request(r)
		req.SetVersion(version)
		return func() { c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)) }
	}
}

var (
	createTopic = byKafka(4, func(*rig) kmsg.Request {
		return &kmsg.CreateTopicsRequest{
			Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "new", NumPartitions: 1, ReplicationFactor: -1}}}
	})
	deleteTopic = byKafka(3, func(*rig) kmsg.Request { return &kmsg.DeleteTopicsRequest{TopicNames: []string{"t"}} })
)

var kafka = protocol{"Kafka", map[Effect][]probe{
	Append: {byKafka(7, func(r *rig) kmsg.Request { return kafkarequest.Produce("t", 0, -1, -1, string(r.body)) })},
	Record: {byKafka(7, func(*rig) kmsg.Request {
		return &kmsg.OffsetCommitRequest{Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}}}}
	})},

	DeclareQueue: {createTopic}, DeclareExchange: {createTopic}, Bind: {createTopic},
	DeleteQueue: {deleteTopic}, DeleteExchange: {deleteTopic},
	AlterQueue: {byKafka(0, func(*rig) kmsg.Request {
		return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("100000000")}}}}}
	})},
	DeleteRecords: {byKafka(0, func(*rig) kmsg.Request {
		return &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}}}}
	})},
	DeleteGroup: {byKafka(0, func(*rig) kmsg.Request { return &kmsg.DeleteGroupsRequest{Groups: []string{"g"}} })},
	DeleteOffsets: {byKafka(0, func(*rig) kmsg.Request {
		return &kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}}
	})},
}, []Effect{
	Defer, Publish, Retain, Decide, Move, CopyRetained, Will, Replay, StoreOffset, Unbind, Purge, PurgeDelayed,
	AbortTransaction,
}}

func byAPI(method, path string, body object) probe {
	return func(r *rig) func() { return func() { r.call("guest", method, path, body) } }
}

func publishAPI(key string, headers object) probe {
	return func(r *rig) func() {
		return byAPI("POST", "exchanges/%2F/amq.default/publish", message(key, string(r.body), headers))(r)
	}
}

var api = protocol{"HTTP", map[Effect][]probe{
	Publish: {publishAPI("q", nil)},
	Decide:  {prepared(publishAPI("amq.transactions", rollback))},
	Replay:  {withHistory(byAPI("POST", "bindings/%2F/e/history/q/q", object{}))},
	Move:    {byAPI("POST", "queues/%2F/q/copy", object{"to": object{"queue": "s"}})},

	DeclareQueue:    {byAPI("PUT", "queues/%2F/new", object{})},
	AlterQueue:      {byAPI("PATCH", "queues/%2F/q", object{"arguments": object{"x-max-length": 9}})},
	DeleteQueue:     {byAPI("DELETE", "queues/%2F/q", nil)},
	DeclareExchange: {byAPI("PUT", "exchanges/%2F/new", object{})},
	DeleteExchange:  {byAPI("DELETE", "exchanges/%2F/x", nil)},
	Bind:            {byAPI("POST", "bindings/%2F/e/x/q/q", object{"routing_key": "new"})},
	Unbind:          {byAPI("DELETE", "bindings/%2F/e/x/q/q/k", nil)},
	Purge:           {byAPI("DELETE", "queues/%2F/q/contents", nil)},
	PurgeDelayed: {func(r *rig) func() {
		r.admin("PUT", "exchanges/%2F/later",
			object{"type": "x-delayed-message", "arguments": object{"x-delayed-type": "direct"}})
		r.admin("POST", "exchanges/%2F/later/publish", message("", "delayed", object{"x-delay": 3600_000}))
		return byAPI("DELETE", "exchanges/%2F/later/contents", nil)(r)
	}},
	DeleteGroup: {func(r *rig) func() {
		needs.Protocols(r, needs.Kafka)
		withTopic(r)
		return byAPI("DELETE", "kafka/groups/%2F/g", nil)(r)
	}},
	AbortTransaction: {func(r *rig) func() {
		needs.Protocols(r, needs.Kafka)
		withTopic(r).Transact("tx", "t", 0, "open")
		return byAPI("DELETE", "kafka/transactions/%2F/tx", nil)(r)
	}},
}, []Effect{
	Defer, Append, Retain, CopyRetained, Will, StoreOffset, Record, DeleteRecords, DeleteOffsets,
}}
