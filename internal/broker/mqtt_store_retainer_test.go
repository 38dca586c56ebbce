package broker

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// The session subscribes with bind. Each other word that is no action is the body of a retained message.
func TestSubscriptionBetweenRoutingAndRetaining(t *testing.T) {
	for _, tt := range []struct{ rule, publisher, script, want string }{
		{"before the flush", "p", "1 bind flush", "1"},
		{"a later message does not overtake", "p", "1 bind 2 flush", "1,2"},
		{"a message that was routed to the session", "p", "bind 1 bind-again flush", "1"},
		{"after the flush the store has the message", "p", "1 flush bind", ""},
		{"the write waits for the store's leader", "p", "no-leader 1 flush bind leader", "1"},
		{"the publisher's own subscription", "id", "no-leader 1 flush bind leader", ""},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			withJMSRig(t, func(r jmsRig) {
				session, answers := declareWith(r.T, r.v, sessionName), new(onceAnswers)
				store, err := r.v.openMQTTStore()
				must(r.T, err)
				for i, word := range strings.Fields(tt.script) {
					switch word {
					case "bind":
						must(r.T, r.v.Bind(sessionBinding("t"), nil))
					case "bind-again":
						must(r.T, r.v.Bind(sessionBinding("#"), nil))
					case "flush":
						r.s.Flush()
					case "no-leader":
						store.Follow(nil)
					case "leader":
						storage := r.v.broker.opt.Messages.storage(store.number)
						storage.Recovered = true
						store.Lead(storage)
						r.pass(queue.HaltTimeout)
					default:
						m := r.s.Compose("amq.topic", "t", &amqp.Properties{}, []byte(word))
						_, err := r.s.Publish(&Publishing{Message: m})
						must(r.T, err)
						must(r.T, r.s.RetainRouted(tt.publisher, "t", m, 0, answers, uint64(i)))
					}
					synctest.Wait()
				}
				if got := strings.Join(all(r.T, session), ","); got != tt.want {
					r.Errorf("the session has %q, want %q", got, tt.want)
				}
			})
		})
	}
}
