package amqp091

import (
	"math"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/limits/quota"
	"github.com/warrenmq/warren/internal/test/wait"
)

// The node's limits refuse the first excess request with RabbitMQ's text, and accept the next one when there is room
// again. They can be changed while clients are connected.
func TestLimits(t *testing.T) {
	h := start(t, nil)
	limits := h.env.Limits()
	limits.Channels, limits.Consumers = 2, 1
	h.env.SetLimits(limits)
	h.broker.SetNodeLimits(quota.NodeLimits{Connections: 1})
	first := h.dial("guest")
	dial := func() error {
		c, err := client.Dial("amqp://guest:guest@" + h.addr + "/")
		if err == nil {
			c.Close()
		}
		return err
	}
	refusedWith(t, dial(), 530, "NOT_ALLOWED - connection refused: node connection limit (1) is reached")

	ch, err := first.Channel()
	must(t, err)
	q, err := ch.QueueDeclare("", false, true, false, false, nil)
	must(t, err)
	_, err = ch.Consume(q.Name, "a", false, false, false, false, nil)
	must(t, err)
	closed := first.NotifyClose(make(chan *client.Error, 1))
	ch.Consume(q.Name, "b", false, false, false, false, nil)
	refusedWith(t, <-closed, 530, "NOT_ALLOWED - reached maximum (1) of consumers per channel")

	wait.Until(t, "the first is gone", func() bool { return h.transport.Connections() == 0 })
	second := h.dial("guest")
	one, err := second.Channel()
	must(t, err)
	_, err = second.Channel()
	must(t, err)
	must(t, one.Close())
	_, err = second.Channel()
	must(t, err)
	closed = second.NotifyClose(make(chan *client.Error, 1))
	second.Channel()
	refusedWith(t, <-closed, 530,
		"NOT_ALLOWED - number of channels opened on node 'warren@test' has reached the maximum allowed limit of (2)")
}

// As in RabbitMQ, a limit of 0 allows no connections, whereas 0 in connection.tune means no limit on channels.
func TestLimitsOfNone(t *testing.T) {
	h := start(t, nil)
	limits := h.env.Limits()
	limits.ChannelMax = 0
	h.env.SetLimits(limits)
	h.broker.SetNodeLimits(quota.NodeLimits{})
	_, err := client.Dial("amqp://guest:guest@" + h.addr + "/")
	refusedWith(t, err, 530, "NOT_ALLOWED - connection refused: node connection limit (0) is reached")
	wait.Until(t, "the refused one is gone", func() bool { return h.transport.Connections() == 0 })
	h.broker.SetNodeLimits(quota.NodeLimits{Connections: 1})
	c, err := client.DialConfig("amqp://guest:guest@"+h.addr+"/", client.Config{ChannelMax: math.MaxUint16})
	must(t, err)
	defer c.Close()
	if c.Config.ChannelMax != math.MaxUint16 {
		t.Errorf("a client may have %d channels", c.Config.ChannelMax)
	}
	h.broker.SetNodeLimits(quota.NodeLimits{Connections: 2})
	h.transport.SetSocketMax(0)
	if c, err := client.Dial("amqp://guest:guest@" + h.addr + "/"); err == nil {
		c.Close()
		t.Error("a socket is accepted though there may be none")
	}
}

// A client that has closed a connection or a channel may open the next one at once, even if a limit allows only one.
func TestComesBack(t *testing.T) {
	h := start(t, nil)
	h.broker.SetNodeLimits(quota.NodeLimits{Connections: 1})
	must(t, h.users.SetLimit("guest", parameter.MaxConnections, int64(1)))
	for range 300 {
		c, err := client.Dial("amqp://guest:guest@" + h.addr + "/")
		must(t, err)
		must(t, c.Close())
	}
	h.broker.SetNodeLimits(quota.NodeLimits{Connections: config.Unlimited})
	limits := h.env.Limits()
	limits.Channels = 1
	h.env.SetLimits(limits)
	must(t, h.users.SetLimit("guest", parameter.MaxConnections, int64(-1)),
		h.users.SetLimit("guest", parameter.MaxChannels, int64(1)))
	for both, n := []*client.Connection{h.dial("guest"), h.dial("guest")}, 0; n < 300; n++ {
		must(t, openOn(t, both[n%2]).Close())
	}
}

// The limits of a vhost and of a user refuse the first excess request with RabbitMQ's text, and accept the next one
// when there is room again.
func TestLimitsOfVHostsAndUsers(t *testing.T) {
	h := start(t, nil)
	v := mustVHost(t, h)
	h.user("u", auth.Permission{Configure: ".*", Write: ".*", Read: ".*"})
	dial := func() error {
		c, err := client.Dial("amqp://u:u@" + h.addr + "/")
		if err == nil {
			c.Close()
		}
		return err
	}
	must(t, v.SetLimit(parameter.MaxConnections, int64(0)))
	refusedWith(t, dial(), 530,
		"NOT_ALLOWED - access to vhost '/' refused for user 'u': connection limit (0) is reached")
	must(t, v.ClearLimit(parameter.MaxConnections), h.users.SetLimit("u", parameter.MaxConnections, int64(1)))
	first := h.dial("u")
	refusedWith(t, dial(), 530, "NOT_ALLOWED - connection refused for user 'u': user connection limit (1) is reached")
	must(t, h.users.SetLimit("u", parameter.MaxConnections, int64(-1)))
	second := h.dial("u")

	must(t, h.users.SetLimit("u", parameter.MaxChannels, int64(2)))
	ch, err := first.Channel()
	must(t, err)
	other, err := second.Channel()
	must(t, err, other.Close())
	_, err = second.Channel()
	must(t, err)
	closed := second.NotifyClose(make(chan *client.Error, 1))
	second.Channel()
	refusedWith(t, <-closed, 530,
		"NOT_ALLOWED - number of channels opened for user 'u' has reached the maximum allowed user limit of (2)")

	must(t, v.SetLimit(parameter.MaxQueues, int64(1)))
	declare(t, ch, "q", nil)
	declare(t, ch, "q", nil) // is there already
	_, err = ch.QueueDeclare("r", false, false, false, false, nil)
	refusedWith(t, err, 406, "PRECONDITION_FAILED - cannot declare queue 'r': queue limit in vhost '/' (1) is reached")
	ch, err = first.Channel() // second's are gone
	must(t, err)
	_, err = ch.QueueDelete("q", false, false, false)
	must(t, err)
	declare(t, ch, "r", nil)
}

// A client is notified when its user or vhost is deleted.
func TestDeletedUserAndVHost(t *testing.T) {
	h := start(t, nil)
	_, err := h.broker.AddVHost("v")
	must(t, err)
	all := auth.Permission{Configure: ".*", Write: ".*", Read: ".*"}
	h.user("u", all)
	must(t, h.users.SetPermission("u", "v", all))
	stays := h.dial("guest")
	inVHost, err := client.Dial("amqp://u:u@" + h.addr + "/v")
	must(t, err)
	ofUser := h.dial("u")
	for _, tt := range []struct {
		c      *client.Connection
		remove func() (bool, error)
		want   string
	}{
		{inVHost, func() (bool, error) { return h.broker.DeleteVHost("v") },
			"CONNECTION_FORCED - vhost 'v' is deleted"},
		{ofUser, func() (bool, error) { return h.broker.Users().DeleteUser("u") },
			"CONNECTION_FORCED - user 'u' is deleted"},
	} {
		closed := tt.c.NotifyClose(make(chan *client.Error, 1))
		if found, err := tt.remove(); !found || err != nil {
			t.Errorf("deleted: %t, %v", found, err)
		}
		refusedWith(t, <-closed, 320, tt.want)
	}
	if _, err := stays.Channel(); err != nil {
		t.Errorf("another one's connection: %v", err)
	}
}
