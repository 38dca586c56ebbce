package effects

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
)

func send(ch *amqp.Channel, key string, bytes int, headers object) {
	ch.Publish("", key, false, false, amqp.Publishing{Headers: headers, Body: make([]byte, bytes)})
}

func open(r *rig, conn *amqp.Connection) *amqp.Channel {
	ch, err := conn.Channel()
	r.must(err)
	return ch
}

// The tokens that are reserved for an effect return when nothing waits for them any more.
func TestAbandonedWaitReturnsItsTokens(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	bubble.Run(t, func(t *testing.T) {
		r := start(t, true)
		c := connectMQTT(r, persistent)
		c.Publish(mqttclient.Publish{Topic: []byte("old"), Retain: true, Payload: r.body})
		r.settle()
		r.admin("PUT", "vhost-limits/%2F/max-publish-bytes-rate", object{"value": 1000})
		r.settle()
		c.Subscribe(1, nil, "old")
		r.settle()
		c.Unsubscribe("old")
		send(open(r, connect091(r)), "q", 100, nil)
		if n := r.number("queues/%2F/q", "messages"); n != 2 {
			t.Error("another client's publish waits behind a copy that nobody wants")
		}
	})
}

func TestCloseDoesNotWaitForAnAlarmOrAFullVHost(t *testing.T) {
	sequenced := object{"x-producer-id": "p", "x-producer-sequence": int64(1)}
	for name, hold := range map[string]func(r *rig, ch *amqp.Channel){
		"a rate, and then an alarm": func(r *rig, ch *amqp.Channel) {
			r.limitRate(nil)
			r.settle()
			for range 30 {
				send(ch, "q", 1000, nil)
			}
		},
		"a full vhost": func(r *rig, ch *amqp.Channel) {
			r.fillVHost(nil)
			r.settle()
			send(ch, "q", 1000, sequenced)
		},
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			r := start(t, false)
			conn, closed := connect091(r), make(chan error, 1)
			hold(r, open(r, conn))
			r.settle()
			if _, list := r.call("admin", "GET", "connections?columns=state", nil); list != `[{"state":"throttled"}]` {
				t.Fatalf("the connections are %s", list)
			}
			go func() { closed <- conn.Close() }() // ends with the connection
			r.settle()
			if name != "a full vhost" {
				r.raiseAlarm(nil)
			}
			r.settle()
			if len(closed) == 0 {
				t.Error("connection.close has no answer")
			}
		})
	}
}

// A channel's publish waits in a full vhost. Another channel must still be able to make room.
func TestChannelsPassOneThatWaitsForRoom(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := start(t, false)
		conn := connect091(r)
		waiting, other := open(r, conn), open(r, conn)
		r.fillVHost(nil)
		r.admin("PUT", "vhost-limits/%2F/max-publish-rate", object{"value": 2})
		r.settle()
		send(waiting, "s", 10, object{"x-producer-id": "p", "x-producer-sequence": int64(1)})
		r.settle()
		for range 4 {
			send(other, "nobody", 10, nil)
		}
		go other.QueuePurge("q", false) // ends with the connection
		if n := r.number("queues/%2F/s", "messages"); n != 1 {
			t.Error("the purge has not made room")
		}
	})
}

func TestRefusedWillKeepsTheEarlierWill(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	bubble.Run(t, func(t *testing.T) {
		r, o := start(t, false), persistent
		o.Will = &mqttclient.Publish{Topic: []byte("t"), QoS: 1, Properties: []byte{0x18, 0, 0, 0, 15}} // its delay
		r.raiseAlarm(nil)
		connectMQTT(r, o).Close()
		large := &mqttclient.Publish{Topic: []byte("nobody"), Payload: make([]byte, 60_000)}
		for range admission.AllowanceBytes/len(large.Payload) + 1 {
			connectMQTT(r, mqttclient.Options{Will: large})
		}
		o.Will = large
		connectMQTT(r, o)
		r.settle()
		r.settle()
		if n := r.number("queues/%2F/q", "messages"); n != 2 {
			t.Error("the earlier will is lost")
		}
	})
}

// A large publish is admitted at its header. If a full vhost holds it afterwards, it must not pay the rate again.
func TestHeldPublishCountsOnce(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := start(t, false)
		r.admin("PUT", "vhost-limits/%2F/max-publish-bytes-rate", object{"value": 100_000})
		lift := r.fillVHost(nil)
		r.settle()
		conn := connect091(r)
		send(open(r, conn), "q", 90_000, object{"x-producer-id": "p", "x-producer-sequence": int64(1)})
		r.settle()
		_, answer := r.call("admin", "GET", "vhost-limits/%2F?used=true", nil)
		if !strings.Contains(answer, `"max-publish-bytes-rate":0`) {
			t.Errorf("the held publish uses the rate: %s", answer)
		}
		lift()
		if n := r.number("queues/%2F/q", "messages"); n != 2 {
			t.Errorf("the queue has %d messages", n)
		}
	})
}
