package redelivery

import (
	"bytes"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mqctl/migrate"
	"github.com/warrenmq/warren/internal/test/linktest"
)

// mixed says for each message of a queue whether it is published over AMQP 1.0 (n) or over AMQP 0-9-1 (p).
const mixed = "pnnpppnpnn"

// nested has what a reader of AMQP 1.0 does not get from RabbitMQ.
var nested = amqp.Table{"table": amqp.Table{"a": int32(1)}, "array": []any{"b"}}

// fillMixed declares a queue, and publishes a message for each letter, with the queue's name as the routing key.
func fillMixed(s *linktest.Site, queue string, args amqp.Table, letters string) {
	declare(s, queue, args)
	ch := s.Channel()
	s.Must(ch.QueueBind(queue, queue, "amq.direct", false, nil))
	s.Must(ch.Confirm(false))
	for i, letter := range letters {
		if letter == 'n' {
			s.Send10("/exchanges/amq.direct/"+queue, linktest.Bare(strconv.Itoa(i)))
			continue
		}
		m := amqp.Publishing{Headers: nested, AppId: "app", Body: []byte(strconv.Itoa(i))}
		c, err := ch.PublishWithDeferredConfirm("amq.direct", queue, false, false, m)
		s.Must(err)
		c.Wait()
	}
}

// expectMixed checks the messages of fillMixed, each with a reader of its own protocol.
func (e ends) expectMixed(queue, letters string) {
	e.Helper()
	ch := e.here.Channel()
	for i, letter := range letters {
		if letter == 'n' {
			got := e.here.Receive10("/queues/"+queue, nil, 1)[0]
			if !bytes.HasSuffix(got, linktest.Bare(strconv.Itoa(i))) || !bytes.Contains(got, []byte(queue)) {
				e.Errorf("%s: message %d is %q", queue, i, got)
			}
			continue
		}
		d, _, err := ch.Get(queue, true)
		e.here.Must(err)
		if queue == "returned" {
			delete(d.Headers, "x-delivery-count")
		}
		if string(d.Body) != strconv.Itoa(i) || d.RoutingKey != queue || !reflect.DeepEqual(d.Headers, nested) {
			e.Errorf("%s: message %d is %+v", queue, i, d)
		}
	}
}

// giveBack takes all n messages of a queue, and returns them.
func giveBack(s *linktest.Site, queue string, n int) {
	holds(s, queue, n)
	ch := s.Channel()
	in, err := ch.Consume(queue, "", false, false, false, false, nil)
	s.Must(err)
	for range n {
		<-in
	}
	s.Must(ch.Close())
	holds(s, queue, n)
}

// migrationOfBothProtocols checks that messages keep all that their own protocol has, and their order.
func migrationOfBothProtocols(e ends) {
	if !e.source.IsRabbitMQ4() {
		e.Skip("only RabbitMQ 4 is read over AMQP 1.0")
	}
	limit := func(n int) amqp.Table { return amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": n} }
	whole := map[string]amqp.Table{"classic": nil, "quorum": quorum(), "unlimited": limit(-1), "returned": quorum()}
	for queue, args := range whole {
		fillMixed(e.source, queue, args, mixed)
	}
	giveBack(e.source, "returned", len(mixed))
	fill(e.source, "long", 150)
	giveBack(e.source, "long", 150)
	e.source.Put("", "long", 150, 1100)
	fillMixed(e.source, "unreadable", quorum(), "")
	e.source.Send10("/queues/unreadable", linktest.Bare("unreadable"))
	fillMixed(e.source, "low", limit(0), "pp")
	fillMixed(e.source, "worn", limit(4), "pp")
	for range 4 {
		giveBack(e.source, "worn", 2)
	}
	fillMixed(e.source, "stream", amqp.Table{"x-queue-type": "stream"}, "np")
	declare(e.source, "dead", quorum())
	fillMixed(e.source, "dying",
		amqp.Table{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}, "ppnp")
	holds(e.source, "dead", 4)
	fillMixed(e.source, "full", nil, "nnp")
	declare(e.here, "full", amqp.Table{"x-max-length-bytes": 0, "x-overflow": "reject-publish"})

	way := linktest.NewProxy(e, e.source.Addr)
	way.Unreadable("unreadable")
	m, out := e.migration(way.Addr)
	moved := func(queue string, n int, more string) string {
		return fmt.Sprintf("'%s' in vhost '%s': %d messages moved to this broker, which has %[3]d now; %s",
			queue, e.here.VHost, n, more)
	}
	e.ended(m.From(e.Context()), migrate.ErrIncomplete, out, "1 queues at the old broker are not finished",
		moved("classic", 10, "5 went over AMQP 1.0\n"), moved("quorum", 10, "5 went over AMQP 1.0\n"),
		moved("returned", 10, "10 were delivered before"), moved("unreadable", 1, ""),
		moved("low", 2, "2 were read only over AMQP 0-9-1, because the delivery limit is too low"),
		"2 were read only over AMQP 0-9-1, because they were returned too often", "blocked: this broker refuses")
	for queue := range whole {
		e.expectMixed(queue, mixed)
	}
	expect(e.here, "long", 0, 1250, 1)
	copies := e.here.Receive10("/queues/stream", "first", 2)
	if !bytes.HasSuffix(copies[0], linktest.Bare("0")) ||
		!bytes.Contains(copies[1], []byte("x-original-stream-offset")) {
		e.Errorf("the stream has %q", copies)
	}
	holds(e.source, "full", 3)
	for i := range 4 {
		d, _, err := e.here.Channel().Get("dead", true)
		e.here.Must(err)
		deaths := fmt.Sprint(d.Headers["x-death"])
		if !strings.Contains(deaths, "count:1 exchange:amq.direct queue:dying reason:expired routing-keys:[dying]") ||
			(d.Headers["table"] == nil) != (i == 2) {
			e.Errorf("dead letter %d is %+v", i, d)
		}
	}
}
