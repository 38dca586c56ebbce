package node

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
)

func TestLogExchange(t *testing.T) { bubble.Run(t, testLogExchange) }

func testLogExchange(t *testing.T) {
	cfg := settings(t)
	cfg.Log.Exchange.On = true
	n := start(t, cfg)
	c, err := bubble.DialAMQP(t, "amqp://guest:guest@"+n.Addrs()[0].String()+"/")
	must(t, err)
	defer c.Close()
	ch, err := c.Channel()
	must(t, err)
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	must(t, err)
	must(t, ch.QueueBind(q.Name, "error", "amq.rabbitmq.log", false, nil))
	lines, err := ch.Consume(q.Name, "", true, true, false, false, nil)
	must(t, err)
	n.log.Warn("not this")
	n.log.Error("the sky falls", "at", "noon")
	d := <-lines
	if !strings.HasSuffix(string(d.Body), "the sky falls at=noon") || d.RoutingKey != "error" ||
		d.ContentType != "text/plain" ||
		d.Headers["node"] != nodeName(cfg) || d.Timestamp.IsZero() {
		t.Errorf("got %s %q %q %v %v", d.RoutingKey, d.Body, d.ContentType, d.Headers, d.Timestamp)
	}
}
