package greedy

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/needs"
)

// A greedyCase creates as much as possible of one row of docs/reference/limits.md.
type greedyCase struct {
	row  string
	logs string // part of the log line by which the node reports the limit; "": the case is not in the short form
	run  func(*tenant)
}

const (
	definitions = "budget=definitions"
	connections = "budget=connections"
	buffers     = "budget=buffers"
	messages    = "budget=messages"

	day = int64(24 * time.Hour / time.Millisecond)
)

// table returns a table of names and values in turn.
func table(pairs ...any) (t amqp.Table) {
	for i := 0; i < len(pairs); i += 2 {
		t = append(t, amqp.Field{Name: pairs[i].(string), Value: pairs[i+1]})
	}
	return t
}

var streamArgs = table("x-queue-type", "stream")

// exchangeWithQueue declares the exchange x, and the queue q that gets its messages.
func (t *tenant) exchangeWithQueue(kind string, args amqp.Table) {
	c := t.connect()
	c.send(1, &amqp.ExchangeDeclare{Exchange: "x", Type: kind, Durable: true, NoWait: true, Arguments: args})
	c.declare("q", nil)
	c.send(1, &amqp.QueueBind{Queue: "q", Exchange: "x", NoWait: true})
	c.sync(1)
}

// wideFanout declares the exchange x, and n short queues that get its messages.
func (t *tenant) wideFanout(n int, kind string, args amqp.Table) {
	c := t.connect()
	c.send(1, &amqp.ExchangeDeclare{Exchange: "x", Type: kind, Durable: true, NoWait: true, Arguments: args})
	for _, name := range t.names(n) {
		c.declare(name, table("x-max-length", int64(500)))
		c.send(1, &amqp.QueueBind{Queue: name, Exchange: "x", NoWait: true})
	}
	c.sync(1)
}

// queue declares the queue q, and publishes n messages of the given size to it.
func (t *tenant) queue(args amqp.Table, n, size int) connection {
	c := t.connect()
	c.declare("q", args)
	for range n {
		c.publish("", "q", nil, size)
		if len(c.out) > 256<<10 {
			c.flush()
		}
	}
	c.sync(1)
	return c
}

// declareAndUse collects the declarations of 100 new queues, and a message of the given size for each.
func (t *tenant) declareAndUse(c connection, args amqp.Table, size int) {
	names := t.names(100)
	for _, name := range names {
		c.declare(name, args)
	}
	for _, name := range names {
		c.publish("", name, nil, size)
	}
}

// spread pipelines the frames that add collects for a queue, to a new queue after every n calls.
func (t *tenant) spread(args amqp.Table, n int, add func(c connection, queue string)) {
	calls, queue := 0, ""
	t.flood(func(c connection) {
		if calls%n == 0 {
			queue = t.name()
			c.declare(queue, args)
		}
		calls++
		add(c, queue)
	})
}

// onChannels opens channel after channel, on as many connections as it takes, and calls use for each.
func (t *tenant) onChannels(use func(connection, amqp.ChannelID) (ok bool)) {
	t.repeat(func() bool {
		c := t.connect()
		for ch := amqp.ChannelID(2); ch < 2047; ch++ {
			if !c.open(ch) || !use(c, ch) {
				return false
			}
		}
		return true
	})
}

var cases = slices.Concat(generalCases, of(needs.MQTT, mqttStoreCases), of(needs.AMQP10, amqp10Cases),
	of(needs.MQTT, mqttCases), of(needs.STOMP, stompCases), of(needs.Kafka, kafkaCases),
	of(needs.RocketMQ, rocketMQCases),
	[]greedyCase{{"all budgets at once", "setting=vm_memory_high_watermark", fillAllBudgets}})

// fillAllBudgets runs a case for each budget. Those that leave no room for queues and connections begin last.
func fillAllBudgets(t *tenant) {
	rows := []string{
		"delayed messages", "undecided transactions", "retained messages", "stored offsets", "wills",
		"unacknowledged messages", "incomplete messages", "sockets before the login", "bindings", "channels",
	}
	for _, c := range slices.Concat(generalCases, of(needs.MQTT, mqttStoreCases)) {
		if i := slices.Index(rows, c.row); i >= 0 {
			time.AfterFunc(time.Duration(i)*200*time.Millisecond, func() { c.run(t) })
		}
	}
	<-t.Done()
}

// of returns the cases of a protocol, unless it has been deleted.
func of(p needs.Protocol, list []greedyCase) []greedyCase {
	if !p.Present() {
		return nil
	}
	return list
}

var generalCases = []greedyCase{
	{"sockets before the login", "", func(t *tenant) {
		for i := 0; t.Err() == nil; i++ {
			s := t.dial([]string{t.amqp, t.stream, t.http}[i%3])
			s.out = append(s.out, []string{"AMQP\x00\x00\x09\x01", "\x00\x00\x10", "GET / HTTP/1.1\r\nA: "}[i%3]...)
			s.flush()
			time.AfterFunc(5*time.Second, func() { s.check(net.ErrClosed) })
			time.Sleep(time.Millisecond / 2)
		}
	}},
	{"wrong passwords", "", func(t *tenant) {
		for range 8 {
			go t.repeat(func() bool { return t.call("nobody", "GET", "whoami", nil) != 0 })
		}
		<-t.Done()
	}},
	{"connections", connections, func(t *tenant) {
		t.repeat(func() bool {
			c := t.connect()
			c.publish("", "nowhere", nil, 0)
			return c.sync(1)
		})
	}},
	{"channels", connections, func(t *tenant) {
		t.onChannels(func(connection, amqp.ChannelID) bool { return true })
	}},
	{"consumers", connections, func(t *tenant) {
		t.queue(nil, 0, 0)
		t.onChannels(func(c connection, ch amqp.ChannelID) bool {
			for range 100 {
				c.send(ch, &amqp.BasicConsume{Queue: "q", NoWait: true})
			}
			return c.sync(ch)
		})
	}},
	{"selectors", "", func(t *tenant) {
		c := t.queue(table("x-max-length", int64(1000)), 0, 0)
		c.discard()
		for range 200 {
			selector := fmt.Sprintf("a LIKE '%%%s%s%%'", strings.Repeat("a_", 500), t.name())
			c.send(1, &amqp.BasicConsume{Queue: "q", NoWait: true, Arguments: table("x-selector", selector)})
		}
		c.flush()
		headers := table("a", strings.Repeat("a", 30_000))
		t.flood(func(c connection) { c.publish("", "q", headers, 0) })
	}},
	{"stream publishers and subscriptions", connections, func(t *tenant) {
		properties := wire.Properties{{Name: "a", Value: strings.Repeat("a", 8<<10)}}
		t.repeat(func() bool {
			c, ok := t.connectStream(), true
			for id := 0; ok && id < 256; id++ {
				ok = c.call(request(wire.DeclarePublisher).U8(uint8(id)).Text("").Text("s")) &&
					c.call(request(wire.Subscribe).U8(uint8(id)).Text("s").U16(uint16(wire.Next)).U16(1).
						Properties(properties))
			}
			return ok
		})
	}},
	{"open AMQP transactions", connections, func(t *tenant) {
		t.queue(nil, 0, 0)
		t.onChannels(func(c connection, ch amqp.ChannelID) bool {
			c.send(ch, &amqp.TxSelect{})
			for range 16 {
				c.begin(ch, "", "q", nil, 16<<10)
				c.body(ch, 16<<10)
			}
			return c.sync(ch)
		})
	}},
	{"incomplete messages", buffers, func(t *tenant) {
		const size = 2 << 20
		t.repeat(func() bool {
			c := t.connect()
			c.begin(1, "", "nowhere", nil, size)
			c.body(1, size-1)
			go c.flush() // ends when the socket is closed
			return false
		})
	}},
	{"unread deliveries", "", func(t *tenant) {
		t.queue(streamArgs, 1000, 16<<10)
		for range 1000 {
			c := t.connect()
			c.deaf()
			c.send(1, &amqp.BasicQos{PrefetchCount: 1000})
			c.send(1, &amqp.BasicConsume{Queue: "q", Arguments: table("x-stream-offset", "first")})
			c.flush()
		}
		<-t.Done()
	}},
	{"HTTP requests", "", func(t *tenant) {
		for range 1000 {
			t.post("exchanges/tenant/amq.direct/publish", 10<<10, "{")
		}
		<-t.Done()
	}},
	{"HTTP bodies", "", func(t *tenant) {
		const path = "exchanges/tenant/amq.direct/publish"
		values := `{"properties":{"headers":{"a":[` + strings.Repeat(`{"":0},`, 1<<20) + `0]}}}`
		t.post(path, len(values), values).read(1)
		for range 60 {
			go t.post(path, len(values)+1, values) // ends when the socket is closed
		}
		<-t.Done()
	}},
	{"unread HTTP answers", "", func(t *tenant) {
		const get = `{"count":1000,"ackmode":"ack_requeue_false","encoding":"auto"}`
		t.queue(nil, 60, 4<<20)
		for range 100 {
			t.post("queues/tenant/q/get", len(get), get)
		}
		<-t.Done()
	}},
	{"HTTP lists", "", func(t *tenant) {
		t.wideFanout(5000, "fanout", nil)
		paths := []string{"queues", "queues/tenant?page=1&sort=messages", "bindings", "overview"}
		t.crowd(50, func() bool {
			return t.call("tenant", "GET", paths[t.serial.Add(1)%int64(len(paths))], nil) == http.StatusOK
		})
	}},
	{"queues", definitions, func(t *tenant) {
		t.flood(func(c connection) { t.declareAndUse(c, nil, 16) })
	}},
	{"streams", "", func(t *tenant) {
		t.flood(func(c connection) { t.declareAndUse(c, streamArgs, 16<<10) })
	}},
	{"subscriptions", "", func(t *tenant) {
		t.queue(streamArgs, 1000, 16<<10)
		t.onChannels(func(c connection, ch amqp.ChannelID) bool {
			name, args := t.name(), table("x-subscribe", "q", "x-stream-offset", "first")
			c.send(ch, &amqp.QueueDeclare{Queue: name, Durable: true, NoWait: true, Arguments: args})
			c.send(ch, &amqp.BasicQos{PrefetchCount: 1})
			c.send(ch, &amqp.BasicConsume{Queue: name})
			return c.await(amqp.IDBasicConsumeOk)
		})
	}},
	{"aliases and earlier declarations", "", func(t *tenant) {
		var name string
		t.repeat(func() bool {
			next := t.name()
			change := object{"name": next, "arguments": object{"x-max-length": t.serial.Load()}}
			status := t.call("tenant", "PATCH", "queues/tenant/"+name, change)
			if status/100 != 2 { // the queue has all its aliases
				status = t.call("tenant", "PUT", "queues/tenant/"+next, object{"durable": true})
			}
			name = next
			return status/100 == 2
		})
	}},
	{"declarations that differ from their queue", "", func(t *tenant) {
		t.repeat(func() bool {
			policy := object{"pattern": "", "definition": object{"declare-mismatch": "accept"}}
			if t.call("tenant", "PUT", "policies/tenant/lenient", policy)/100 != 2 {
				return false
			}
			t.flood(func(c connection) {
				name := t.name()
				for length := range int64(10) {
					c.send(1, &amqp.QueueDeclare{Queue: name, NoWait: true, Arguments: table("x-max-length", length)})
				}
			})
			return true
		})
	}},
	{"exchanges", "", func(t *tenant) {
		t.flood(func(c connection) {
			names := t.names(100)
			for _, name := range names {
				c.send(1, &amqp.ExchangeDeclare{Exchange: name, Type: "topic", Durable: true, NoWait: true})
			}
			for _, name := range names {
				c.publish(name, "", nil, 0)
			}
		})
	}},
	{"bindings", definitions, func(t *tenant) {
		t.queue(nil, 0, 0)
		t.flood(func(c connection) {
			key := t.name() + ".a.b.c.d.e.f.g"
			c.send(1, &amqp.QueueBind{Queue: "q", Exchange: "amq.topic", RoutingKey: key, NoWait: true})
		})
	}},
	{"policies and parameters", "", func(t *tenant) {
		t.repeat(func() bool {
			name := t.name()
			policy := object{"pattern": "^" + name + "[a-z]{1,20}$", "definition": object{"max-length": 1}}
			return t.call("tenant", "PUT", "policies/tenant/"+name, policy)/100 == 2
		})
	}},
	{"waiting messages", "", func(t *tenant) {
		t.spread(nil, 1000, func(c connection, queue string) { c.publish("", queue, nil, 64) })
	}},
	{"copies of a wide fanout", "", func(t *tenant) {
		t.wideFanout(3000, "fanout", nil)
		t.flood(func(c connection) { c.publish("x", "", nil, 10) })
	}},
	{"copies of committed messages", "", func(t *tenant) {
		t.wideFanout(1000, "fanout", nil)
		t.flood(func(c connection) {
			id := t.name()
			for range 100 {
				c.publish("x", "", table("x-transaction", "prepare", "x-transaction-id", id), 10)
			}
			c.publish("", "amq.transactions", table("x-transaction", "commit", "x-transaction-id", id), 0)
		})
	}},
	{"copies of deduplicated messages", "", func(t *tenant) {
		t.wideFanout(1000, "x-message-deduplication", table("x-cache-size", int64(10_000)))
		t.flood(func(c connection) { c.publish("x", "", table("x-deduplication-header", t.name()), 10) })
	}},
	{"copies of delayed messages", "", func(t *tenant) {
		t.wideFanout(3000, "x-delayed-message", table("x-delayed-type", "fanout"))
		headers := table("x-delay", int64(100))
		t.flood(func(c connection) { c.publish("x", "", headers, 10) })
	}},
	{"copies of dead letters", "", func(t *tenant) {
		t.wideFanout(1000, "fanout", nil)
		t.queue(table("x-message-ttl", int64(100), "x-dead-letter-exchange", "x"), 0, 0)
		t.flood(func(c connection) { c.publish("", "q", nil, 10) })
	}},
	{"copies of wills", "", fanOutWills},
	{"unacknowledged messages", messages, func(t *tenant) {
		consumer := t.connect()
		consumer.discard()
		t.repeat(func() bool {
			c, name := t.connect(), t.name()
			c.send(1, &amqp.QueueDeclare{Queue: name, NoWait: true}) // a durable queue would evict its messages
			c.sync(1)
			consumer.send(1, &amqp.BasicConsume{Queue: name, NoWait: true})
			consumer.flush()
			for range 100 { // the consumer keeps up: a message that had to wait may be on disk, and would be evicted
				time.Sleep(time.Millisecond)
				for range 10 {
					c.publish("", name, nil, 8<<10)
				}
				c.sync(1)
			}
			time.Sleep(100 * time.Millisecond) // or the backlog would fill the disk
			return consumer.flush()
		})
	}},
	{"messages in links", "", func(t *tenant) {
		c := t.queue(streamArgs, 400, 1<<20)
		c.declare("full", table("x-max-length", int64(0), "x-overflow", "reject-publish"))
		c.sync(1)
		shovel := object{"value": object{
			"src-uri": "amqp:///tenant", "src-queue": "q", "src-consumer-args": object{"x-stream-offset": "first"},
			"dest-uri": "amqp:///tenant", "dest-queue": "full",
		}}
		t.repeat(func() bool { return t.call("tenant", "PUT", "parameters/shovel/tenant/"+t.name(), shovel)/100 == 2 })
	}},
	{"delayed messages", "", func(t *tenant) {
		t.exchangeWithQueue("x-delayed-message", table("x-delayed-type", "fanout"))
		headers := table("x-delay", day)
		t.flood(func(c connection) { c.publish("x", "", headers, 0) })
	}},
	{"messages that expire anywhere", "", func(t *tenant) {
		t.queue(table("x-expire-anywhere", true, "x-message-ttl", day), 0, 0)
		t.flood(func(c connection) { c.publish("", "q", nil, 0) })
	}},
	{"recent history", messages, func(t *tenant) {
		c := t.connect()
		c.send(1, &amqp.ExchangeDeclare{
			Exchange: "x", Type: "x-recent-history", Arguments: table("x-recent-history-length", int64(1e9)),
		})
		c.await(amqp.IDExchangeDeclareOk)
		t.flood(func(c connection) { c.publish("x", "", nil, 1<<10) })
	}},
	{"dead letters that wait", "", func(t *tenant) {
		t.queue(table("x-message-ttl", int64(0), "x-dead-letter-exchange", "missing",
			"x-dead-letter-strategy", "at-least-once", "x-overflow", "reject-publish"), 0, 0)
		t.flood(func(c connection) { c.publish("", "q", nil, 64) })
	}},
	{"keys of ordered messages", "", func(t *tenant) {
		consumer := t.connect()
		consumer.discard()
		args := table("x-message-group", "key")
		t.repeat(func() bool {
			c, name := t.connect(), t.name()
			c.declare(name, args)
			c.sync(1)
			consumer.send(1, &amqp.BasicConsume{Queue: name, NoWait: true})
			consumer.flush()
			for range 100 {
				for i := range 5000 {
					c.publish("", name, table("key", int64(i%10)), 0)
				}
				c.sync(1)
			}
			return true
		})
	}},
	{"deduplication ids", "", func(t *tenant) {
		args := table("x-message-deduplication", true, "x-deduplication-window-size", int64(4e6),
			"x-max-length", int64(1))
		t.spread(args, 1e6, func(c connection, queue string) {
			c.publish("", queue, table("x-deduplication-header", t.name()), 0)
		})
	}},
	{"producer ids", "", func(t *tenant) {
		t.spread(table("x-max-length", int64(1)), 1e5, func(c connection, queue string) {
			c.publish("", queue, table("x-producer-id", t.name(), "x-producer-sequence", int64(1)), 0)
		})
	}},
	{"stored offsets", "", func(t *tenant) {
		c := t.connectStream()
		t.repeat(func() bool {
			stream := t.name()
			c.call(request(wire.Create).Text(stream).Properties(nil))
			for range 20_000 {
				c.send(wire.Begin(nil, wire.StoreOffset).Text(t.name() + strings.Repeat("a", 200)).Text(stream).U64(0))
			}
			return c.flush()
		})
	}},
	{"undecided transactions", "", func(t *tenant) {
		t.queue(nil, 0, 0)
		t.flood(func(c connection) {
			c.publish("", "q", table("x-transaction", "prepare", "x-transaction-id", t.name()), 0)
		})
	}},
}
