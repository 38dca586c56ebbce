package amqp091

import (
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/pools"
	"github.com/warrenmq/warren/internal/broker/reply"
	"github.com/warrenmq/warren/internal/limits/budget"
)

// startWithBudgets starts a host on which each tenant has budget.Minimum of each budget.
func startWithBudgets(t *testing.T) *host {
	h := start(t, nil)
	const tiny = 1e-9
	h.broker.Pools.SetShares(pools.Shares{Definitions: tiny, Connections: tiny, Buffers: tiny})
	h.broker.Alarms.SetMemoryLimit(alarm.Limit{Absolute: 1 << 40})
	h.user("other", auth.Permission{Configure: ".*", Write: ".*", Read: ".*"})
	return h
}

// awaitBudget waits until a budget meets a condition.
func (h *host) awaitBudget(name string, meets func(budget.Usage) bool) {
	h.t.Helper()
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		for _, u := range h.broker.Budgets() {
			if u.Name == name && meets(u) {
				return
			}
		}
		if time.Since(began) > testTimeout {
			h.t.Fatalf("%s never met the condition: %+v", name, h.broker.Budgets())
		}
	}
}

func unused(u budget.Usage) bool  { return u.Used == 0 }
func reached(u budget.Usage) bool { return u.Reached > 0 }

func TestConnectionsBudget(t *testing.T) {
	padding := client.Table{"padding": strings.Repeat("a", 20<<10)}
	for _, tt := range []struct {
		name   string
		create func(h *host, c *client.Connection, ch *client.Channel) error
		code   amqp.Code
	}{
		{"connection", func(h *host, _ *client.Connection, _ *client.Channel) error {
			c, err := client.DialConfig("amqp://guest:guest@"+h.addr, client.Config{Properties: padding})
			if err != nil {
				// The client library hides the text of this refusal.
				return &client.Error{Code: int(amqp.NotAllowed), Reason: "warren.budget.connections"}
			}
			h.t.Cleanup(func() { c.Close() })
			return nil
		}, amqp.NotAllowed},
		{"channel", func(_ *host, c *client.Connection, _ *client.Channel) error {
			_, err := c.Channel()
			return err
		}, amqp.NotAllowed},
		{"consumer", func(_ *host, _ *client.Connection, ch *client.Channel) error {
			_, err := ch.Consume("q", "", false, false, false, false, padding)
			return err
		}, amqp.PreconditionFailed},
		{"transaction", func(_ *host, _ *client.Connection, ch *client.Channel) error {
			closed := ch.NotifyClose(make(chan *client.Error, 1))
			ch.Publish("", "q", false, false, client.Publishing{Body: make([]byte, 64<<10)})
			if ch.Tx() != nil {
				return <-closed
			}
			return nil
		}, amqp.PreconditionFailed},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := startWithBudgets(t)
			c := h.dial("guest")
			ch := openOn(t, c)
			declare(t, ch, "q", nil)
			var err error
			for n := 0; err == nil && n < 2000; n++ {
				err = tt.create(h, c, ch)
			}
			if e, ok := err.(*client.Error); !ok || e.Code != int(tt.code) ||
				!strings.Contains(e.Reason, "warren.budget.connections") {
				t.Errorf("the refusal is %v", err)
			}
			h.awaitBudget("connections", reached)
			declare(t, openOn(t, h.dial("other")), "q", nil)
			h.broker.Clients.Close("test", func(connection.Client) bool { return true })
			h.awaitBudget("connections", unused)
		})
	}
}

// A long-lived connection must get back all that it has given up.
func TestEndedObjectsAreReleased(t *testing.T) {
	h := startWithBudgets(t)
	c := h.dial("guest")
	var bare int64
	h.awaitBudget("connections", func(u budget.Usage) bool { bare = u.Used; return true })
	ch := openOn(t, c)
	for _, name := range []string{"cancelled", "deleted", "closed"} {
		_, err := ch.Consume(declare(t, ch, name, nil), name, false, false, false, false, nil)
		must(t, err)
	}
	_, err := ch.QueueDelete("deleted", false, false, false)
	must(t, err, ch.Cancel("cancelled", false), ch.Tx())
	for _, end := range []func() error{ch.TxCommit, ch.TxRollback, ch.Close} {
		publish(t, ch, "", "nowhere", "body")
		must(t, end())
	}
	h.awaitBudget("connections", func(u budget.Usage) bool { return u.Used == bare })
}

func TestDefinitionsBudget(t *testing.T) {
	padding := client.Table{"padding": strings.Repeat("a", 20<<10)}
	for name, create := range map[string]func(ch *client.Channel, name string) error{
		"queue": func(ch *client.Channel, name string) error {
			_, err := ch.QueueDeclare(name, false, false, false, false, padding)
			return err
		},
		"exchange": func(ch *client.Channel, name string) error {
			return ch.ExchangeDeclare(name, "direct", false, false, false, false, padding)
		},
		"binding": func(ch *client.Channel, name string) error {
			return ch.ExchangeBind("amq.fanout", name, "amq.direct", false, padding)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := startWithBudgets(t)
			ch := h.channel()
			var err error
			for n := 0; err == nil && n < 100; n++ {
				err = create(ch, strconv.Itoa(n))
			}
			refusedWith(t, err, amqp.PreconditionFailed, "PRECONDITION_FAILED - cannot create "+name+
				": the memory budget (warren.budget.definitions) of vhost '/' is used up")
			must(t, create(h.channel(), "0")) // an application that restarts declares what exists
		})
	}
}

// All messages arrive although their publishers have room for none of them.
func TestLargeMessagesTakeTurns(t *testing.T) {
	h := startWithBudgets(t)
	ch := h.channel()
	declare(t, ch, "q", nil)
	const publishers, size = 4, 2 << 20
	var sending sync.WaitGroup
	rest := make(chan struct{})
	for range publishers {
		r := h.raw()
		r.open(1)
		r.begin(1, "q", size)
		r.part(1, size-1)
		sending.Go(func() {
			r.tryFlush()
			<-rest
			r.part(1, 1)
			r.tryFlush()
		})
	}
	h.awaitBudget("buffers", reached)
	publish(t, openOn(t, h.dial("other")), "", "q", strings.Repeat("a", size))
	close(rest)
	deliveries, err := ch.Consume("q", "", true, false, false, false, nil)
	must(t, err)
	for range publishers + 1 {
		if d := next(t, "a delivery", deliveries); len(d.Body) != size {
			t.Fatalf("%d bytes", len(d.Body))
		}
	}
	sending.Wait()
	h.awaitBudget("buffers", unused)
}

func TestInterleavedMessagesBeyondTheBudgetAreRefused(t *testing.T) {
	h := startWithBudgets(t)
	r := h.raw()
	const channels = 64
	for ch := amqp.ChannelID(1); ch <= channels; ch++ {
		r.open(ch)
	}
	for ch := amqp.ChannelID(1); ch <= channels; ch++ {
		r.begin(ch, "q", 1<<20)
		r.part(ch, 100<<10)
	}
	r.flush()
	if m := r.until(0, &amqp.ConnectionClose{}).(*amqp.ConnectionClose); m.ReplyCode != uint16(amqp.ResourceError) {
		t.Errorf("%+v", m)
	}
	h.awaitBudget("buffers", unused)
}

// A consumer that waits for its user's budget continues when another connection of the user has read its deliveries.
func TestUnreadDeliveriesStopOnlyTheirUser(t *testing.T) {
	h := startWithBudgets(t)
	other := openOn(t, h.dial("other"))
	for _, name := range []string{"unread", "waiting", "others"} {
		declare(t, other, name, nil)
	}
	publish(t, other, "", "unread", strings.Repeat("a", 24<<20)) // more than the sockets' buffers take
	declare(t, other, "unread", nil)
	h.awaitBudget("buffers", func(u budget.Usage) bool { return u.Used < budget.Minimum }) // the input is released
	deaf := h.raw()
	deaf.open(1)
	deaf.send(1, &amqp.BasicConsume{Queue: "unread", NoAck: true})
	deaf.flush()
	h.awaitBudget("buffers", func(u budget.Usage) bool { return u.Used >= 24<<20 })
	waiting, err := h.channel().Consume("waiting", "", true, false, false, false, nil)
	must(t, err)
	others, err := other.Consume("others", "", true, false, false, false, nil)
	must(t, err)
	publish(t, other, "", "waiting", "1")
	publish(t, other, "", "others", "2")
	next(t, "the other user's delivery", others)
	nothing(t, "a delivery beyond the budget", waiting)
	requester := h.channel()
	replies, err := requester.Consume(reply.Queue, "", true, false, false, false, nil)
	must(t, err, requester.Publish("", "others", false, false, client.Publishing{ReplyTo: reply.Queue}))
	address := next(t, "the request", others).ReplyTo
	publish(t, other, "", address, strings.Repeat("a", 20<<10))
	publish(t, other, "", address, "small")
	if d := next(t, "a reply", replies); len(d.Body) != len("small") {
		t.Errorf("a reply of %d bytes has passed the budget", len(d.Body))
	}
	go io.Copy(io.Discard, deaf.c) // ends with the connection
	next(t, "the delivery that has waited", waiting)
}

// begin collects the frames of a message up to its body.
func (r *raw) begin(ch amqp.ChannelID, queue string, size int) {
	r.send(ch, &amqp.BasicPublish{RoutingKey: queue})
	r.out = amqp.AppendFrame(r.out, amqp.FrameHeader, ch, amqp.AppendHeader(nil, &amqp.Properties{}, uint64(size)))
}

// part collects body frames.
func (r *raw) part(ch amqp.ChannelID, size int) {
	const most = 100 << 10
	for ; size > 0; size -= most {
		r.out = amqp.AppendFrame(r.out, amqp.FrameBody, ch, make([]byte, min(size, most)))
	}
}
