package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/queue"
)

// A node of the first release would ignore a selector with filters, so no such selector may reach that node.
func TestFiltersNeedTheClusterVersion(t *testing.T) {
	v, _ := loggingVHost(t)
	filter := amqp.Field{Name: "x-selector", Value: "amqp_sql: p.subject = 'a'"}
	declare := func(name string, args ...amqp.Field) error {
		_, _, err := v.DeclareQueue(QueueSpec{Name: name, Durable: true, Args: args}, nil, nil)
		return err
	}
	subscribes := amqp.Field{Name: "x-subscribe", Value: "log"}
	must(t, declare("log", amqp.Field{Name: "x-queue-type", Value: "stream"}))
	must(t, declare("old", subscribes, amqp.Field{Name: "x-selector", Value: "a = 'amqp_sql:'"}))
	log, err := v.Queue("log", nil)
	must(t, err)
	uses := map[string]func() error{
		"binding": func() error {
			return v.Bind(exchange.Binding{Source: "amq.topic", Destination: "log", Args: amqp.Table{filter}}, nil)
		},
		"subscription": func() error { return declare("new", subscribes, filter) },
		"new selector": func() error { return declare("old", subscribes, filter) },
		"consumer":     func() error { return log.Consume(&queue.Consumer{Args: amqp.Table{filter}}, nil) },
	}
	for name, use := range uses {
		if err := use(); !strings.Contains(fmt.Sprint(err), "AMQP 1.0 needs cluster version 12") {
			t.Errorf("%s, before the upgrade is finalised: %v", name, err)
		}
	}
	v.broker.gate.Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
	for name, use := range uses {
		if err := use(); err != nil && !strings.Contains(err.Error(), "prefetch count is not set") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
