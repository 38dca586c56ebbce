package state

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/brokertest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/fakelog"
	"github.com/warrenmq/warren/queue/queuetest"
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
			brokertest.Run(t, queueTypes, func(r brokertest.Rig) {
				const session = broker.SessionQueuePrefix + "idqos1"
				r.Declare(session)
				answers := new(answerList)
				store, err := openStore(r.VHost)
				r.Must(err)
				for i, word := range strings.Fields(tt.script) {
					switch word {
					case "bind":
						r.Must(r.VHost.Bind(exchange.Binding{Source: "amq.topic", Destination: session, Key: "t"}, nil))
					case "bind-again":
						r.Must(r.VHost.Bind(exchange.Binding{Source: "amq.topic", Destination: session, Key: "#"}, nil))
					case "flush":
						r.Sender.Flush()
					case "no-leader":
						store.Queue.Follow(nil)
					case "leader":
						log := fakelog.New(t)
						store.Queue.Lead(queuetest.Recovering(log))
						synctest.Wait()
						log.Commit()
						r.Pass(queue.HaltTimeout * time.Millisecond)
					default:
						m := r.Sender.Compose("amq.topic", "t", &amqp.Properties{}, []byte(word))
						_, err := r.Sender.Publish(&broker.Publishing{Message: m})
						r.Must(err)
						r.Must(Writer{Sender: r.Sender, From: answers, Number: uint64(i)}.RetainRouted(tt.publisher,
							"t", m, 0))
					}
					synctest.Wait()
				}
				if got := r.Drain(session); got != tt.want {
					r.Errorf("the session has %q, want %q", got, tt.want)
				}
			})
		})
	}
}

var queueTypes = []*broker.SystemQueueType{Store, QoS2}
