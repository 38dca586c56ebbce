package args

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

func TestGroupingSettings(t *testing.T) {
	group := func(v any) amqp.Table { return amqp.Table{{Name: "x-message-group", Value: v}} }
	policy := map[string]any{"message-group": "p", "group-in-flight": int64(3), "group-retry": "pass"}
	for name, c := range map[string]struct {
		cfg    queue.Config
		policy map[string]any
		want   queue.Grouping
	}{
		"a header": {queue.Config{Args: group("k")}, nil, queue.Grouping{Header: "k", InFlight: 1}},
		"true":     {queue.Config{Args: group(true)}, nil, queue.Grouping{Header: "JMSXGroupID", InFlight: 1}},
		"true as a string": {queue.Config{Args: group("true")}, nil,
			queue.Grouping{Header: "JMSXGroupID", InFlight: 1}},
		"false as a string": {queue.Config{Args: group("false")}, policy, queue.Grouping{}},
		"the routing key": {queue.Config{Args: group("routing_key")}, nil,
			queue.Grouping{RoutingKey: true, InFlight: 1}},
		"a policy":      {queue.Config{}, policy, queue.Grouping{Header: "p", InFlight: 3, RetryPass: true}},
		"false wins":    {queue.Config{Args: group(false)}, policy, queue.Grouping{}},
		"single active": {queue.Config{Args: group("k"), SingleActive: true}, nil, queue.Grouping{}},
		"a stream":      {queue.Config{Type: queue.Stream}, policy, queue.Grouping{}},
	} {
		if got := Resolve(&c.cfg, c.policy).Settings().Group; got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
