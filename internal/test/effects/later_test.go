package effects

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	goamqp "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
)

// number returns a column of an object of the management API.
func (r *rig) number(path, column string) (n int) {
	r.Helper()
	r.settle()
	_, answer := r.call("admin", "GET", path+"?columns="+column, nil)
	_, err := fmt.Sscanf(answer, `{"`+column+`":%d}`, &n)
	r.must(err)
	return n
}

const delayTime = 30 * time.Second

func schedule(r *rig, to string, messages int) {
	later := goamqp.Annotations{"x-opt-delivery-time": time.Now().Add(delayTime).UnixMilli()}
	send := by10(to, goamqp.Message{Annotations: later})(r)
	for range messages {
		send()
	}
}

// The messages of the rig have 1,000 bytes.
func TestOperatorPolicyBoundsWaitingMessages(t *testing.T) {
	delay := func(key string) func(*rig) {
		return func(r *rig) {
			for range 30 {
				r.call("guest", "POST", "exchanges/%2F/later/publish",
					message(key, string(r.body), object{"x-delay": delayTime.Milliseconds()}))
			}
		}
	}
	scheduled := func(to string) func(*rig) {
		return func(r *rig) {
			needs.Protocols(r, needs.AMQP10)
			schedule(r, to, 30)
		}
	}
	for _, tt := range []struct {
		name, exchange string
		send           func(*rig)
		want           int
	}{
		{"delayed", "later", delay("q"), 5},
		{"delayed without a queue", "later", delay("nobody"), 5},
		{"delayed for a queue without a limit", "later", delay("s"), 30},
		{"scheduled", "amq.scheduled", scheduled("/queues/q"), 5},
		{"scheduled without a queue", "amq.scheduled", scheduled("/exchanges/x/nobody"), 5},
		{"scheduled behind those for another queue", "amq.scheduled", func(r *rig) {
			scheduled("/queues/s")(r)
			scheduled("/queues/q")(r)
		}, 35},
		{"scheduled for a queue with max-length", "amq.scheduled", func(r *rig) {
			r.admin("PUT", "operator-policies/%2F/length",
				object{"pattern": "^q$", "priority": 1, "apply-to": "queues", "definition": object{"max-length": 3}})
			scheduled("/queues/q")(r)
		}, 3},
		{"scheduled for a queue without a limit", "amq.scheduled", scheduled("/queues/s"), 30},
	} {
		bubble.Subtest(t, tt.name, func(t *testing.T) {
			r := start(t, false)
			r.admin("PUT", "operator-policies/%2F/p",
				object{"pattern": "^q$", "apply-to": "queues", "definition": object{"max-length-bytes": 5000}})
			r.admin("PUT", "exchanges/%2F/later",
				object{"type": "x-delayed-message", "durable": true, "arguments": object{"x-delayed-type": "direct"}})
			r.admin("POST", "bindings/%2F/e/later/q/q", object{"routing_key": "q"})
			r.admin("POST", "bindings/%2F/e/later/q/s", object{"routing_key": "s"})
			for round := range 3 { // a purge makes room again, and so does the due time
				tt.send(r)
				if n := r.number("exchanges/%2F/"+tt.exchange, "messages_delayed"); n != tt.want {
					t.Errorf("%d messages wait, want %d", n, tt.want)
				}
				if round == 0 {
					r.admin("DELETE", "exchanges/%2F/"+tt.exchange+"/contents", nil)
				} else {
					time.Sleep(delayTime)
				}
			}
		})
	}
}

func TestOnlyAnAdministratorPurgesScheduledMessages(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	bubble.Run(t, func(t *testing.T) {
		r := start(t, false)
		schedule(r, "/queues/q", 3)
		r.admin("PUT", "users/shop", object{"password": "shop", "tags": "management"})
		r.admin("PUT", "permissions/%2F/shop", object{"configure": `^amq\.`, "write": `^amq\.`, "read": `^amq\.`})
		status, answer := r.call("shop", "DELETE", "exchanges/%2F/amq.scheduled/contents", nil)
		if n := r.number("exchanges/%2F/amq.scheduled", "messages_delayed"); status != 401 || n != 3 {
			t.Errorf("the purge got %d %s, and has left %d messages", status, answer, n)
		}
	})
}

// A device subscribes to a large retained message again and again, and acknowledges nothing.
func TestAllowanceOutlastsConnections(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	bubble.Run(t, func(t *testing.T) {
		const fit = 4
		r := start(t, false)
		connectMQTT(r, mqttclient.Options{}).Publish(mqttclient.Publish{Topic: []byte("old"), Retain: true, QoS: 1,
			ID: 1, Payload: make([]byte, admission.AllowanceBytes/fit-2000)})
		r.settle()
		r.raiseAlarm(nil)
		for range 3 * fit {
			c := connectMQTT(r, persistent)
			c.Subscribe(1, nil, "old")
			time.Sleep(time.Second)
			c.Close()
		}
		if n := r.number("queues/%2F/mqtt-subscription-cqos1", "messages"); n != fit {
			t.Errorf("the session has %d copies, want %d", n, fit)
		}
	})
}

func TestAlivenessTestPublishesNothingDuringAnAlarm(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		r := start(t, false)
		r.raiseAlarm(nil)
		status, answer := r.call("guest", "GET", "aliveness-test/%2F", nil)
		if status != http.StatusServiceUnavailable || !strings.Contains(answer, "low on memory") {
			t.Errorf("the answer is %d %s", status, answer)
		}
	})
}
