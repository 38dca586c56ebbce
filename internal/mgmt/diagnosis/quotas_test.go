package diagnosis_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

func TestQuotas(t *testing.T) {
	run(t, map[string]fault{
		"full vhost": func(s *site) {
			s.queue("log", stream)
			s.fill("log", 10)
			s.put("/vhost-limits/%2F/max-bytes", object{"value": 10})
			s.finds("vhost_full", nil, "Vhost '/' refuses publishes", "max-bytes is 10 B", "list_vhost_limits --used")
			s.put("/vhost-limits/%2F/max-bytes", object{"value": -1})
		},
		"connections": func(s *site) {
			s.put("/user-limits/guest/max-connections", object{"value": 1})
			s.put("/vhost-limits/%2F/max-queues", object{"value": 0})
			c, err := s.dial(amqp.Config{})
			s.must(err)
			s.finds("quota_reached", nil, "User 'guest' can have no further connections", "--used --user guest")
			s.awaitMetric(`warren_quota_limit{vhost="",user="guest",limit="max-connections"} 1`,
				`warren_quota_used{vhost="",user="guest",limit="max-connections"} 1`)
			s.must(c.Close())
		},
		"throttled": func(s *site) {
			s.put("/vhost-limits/%2F/max-publish-rate", object{"value": 20})
			s.queue("log", stream)
			ch := s.channel()
			flood := func() {
				for range 10 {
					s.must(ch.Publish("", "log", false, false, amqp.Publishing{}))
				}
			}
			s.finds("throttled", flood, "Publishers of user 'guest' in vhost '/' have waited")
			if !strings.Contains(s.metrics(), `warren_quota_throttled_seconds_total{vhost="/",user="guest"} `) {
				s.t.Error("the metrics lack the time")
			}
			s.put("/vhost-limits/%2F/max-publish-rate", object{"value": -1})
		},
	})
}
