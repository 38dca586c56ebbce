package amqp091

import (
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/definitions"
)

var everything = auth.Permission{Configure: ".*", Write: ".*", Read: ".*"}

// A consumer ends when its user may no longer read the queue. The channel and its other consumers go on.
func TestRevokedConsumer(t *testing.T) {
	for name, revoke := range map[string]func(h *host) error{
		"a change": func(h *host) error { return h.users.SetPermission("u", "/", auth.Permission{Read: "^news$"}) },
		"an import": func(h *host) error {
			doc := definitions.Document{Permissions: []definitions.Permission{{User: "u", VHost: "/", Read: "^news$"}}}
			_, err := transfer.Import(h.broker, &doc, "", true)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := start(t, nil)
			h.user("u", everything)
			admin, ch := h.channel(), openOn(t, h.dial("u"))
			cancelled := ch.NotifyCancel(make(chan string, 2))
			consume := func(queue string) <-chan client.Delivery {
				in, err := ch.Consume(declare(t, admin, queue, nil), queue, true, false, false, false, nil)
				must(t, err)
				return in
			}
			consume("salaries")
			news := consume("news")
			must(t, revoke(h))
			if tag := next(t, "basic.cancel", cancelled); tag != "salaries" {
				t.Errorf("the consumer of %s is cancelled", tag)
			}
			publish(t, admin, "", "salaries", "secret")
			publish(t, admin, "", "news", "public")
			next(t, "the news", news)
			if got := take(t, admin, "salaries"); got != "secret" {
				t.Errorf("the queue has %q", got)
			}
			must(t, h.users.ClearPermission("u", "/"))
			next(t, "basic.cancel after all permissions are cleared", cancelled)
		})
	}
}

// A client that does not accept basic.cancel loses its channel.
func TestRevokedConsumerWithoutCancel(t *testing.T) {
	h := start(t, nil)
	h.user("u", everything)
	ch := openOn(t, h.dial("u"))
	closed := ch.NotifyClose(make(chan *client.Error, 1))
	_, err := ch.Consume(declare(t, ch, "q", nil), "", true, false, false, false, nil)
	must(t, err)
	h.each(func(c *conn) { c.Interrupt(func() { c.canCancel = false }) }) // the library always announces it
	must(t, h.users.ClearPermission("u", "/"))
	refusedWith(t, next(t, "channel.close", closed), amqp.AccessRefused,
		"ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'u'")
}

// An exclusive queue does not outlive the permission for its binding.
func TestRevokedSourceOfExclusiveQueue(t *testing.T) {
	h := start(t, nil)
	h.user("u", everything)
	c := h.dial("u")
	closed := c.NotifyClose(make(chan *client.Error, 1))
	ch := openOn(t, c)
	q, err := ch.QueueDeclare("", false, false, true, false, nil)
	must(t, err, ch.QueueBind(q.Name, "salaries.#", "amq.topic", false, nil))
	must(t, h.users.SetTopicPermission("u", "/", "amq.topic", auth.TopicPermission{Read: `^news\.`}))
	refusedWith(t, next(t, "connection.close", closed), amqp.ConnectionForced, "CONNECTION_FORCED - "+
		"read access to topic 'salaries.#' in exchange 'amq.topic' in vhost '/' refused for user 'u'")
}

// The headers CC and BCC are no way past a topic permission.
func TestTopicPermissionsOfExtraKeys(t *testing.T) {
	h := start(t, nil)
	h.user("u", everything)
	must(t, h.users.SetTopicPermission("u", "/", "amq.topic", auth.TopicPermission{Write: `^u\.`}))
	for _, header := range []string{"CC", "BCC"} {
		ch := openOn(t, h.dial("u"))
		closed := ch.NotifyClose(make(chan *client.Error, 1))
		m := client.Publishing{Headers: client.Table{header: []any{"u.b", "v.a"}}}
		must(t, ch.Publish("amq.topic", "u.a", false, false, m))
		refusedWith(t, next(t, "channel.close", closed), amqp.AccessRefused,
			"ACCESS_REFUSED - write access to topic 'v.a' in exchange 'amq.topic' in vhost '/' refused for user 'u'")
	}
}
