package state

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/brokertest"
	"github.com/warrenmq/warren/queue"
)

// answerList notes + for a confirm, full for a definite refusal, and ? for any other.
type answerList struct {
	mu   sync.Mutex // guards list
	list [16]string // by number
}

func (a *answerList) note(number uint64, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.list[number] = text
}

func (a *answerList) Refused(number uint64, _ queue.Refusal) { a.note(number, "full") }

func (a *answerList) Confirmed(numbers []uint64, ok bool) {
	for _, n := range numbers {
		a.note(n, map[bool]string{true: "+", false: "?"}[ok])
	}
}

// In a script, exchange/key=body publishes under the packet id in the body's first digit, and -N releases an id. Words
// that & joins share a flush.
func TestQoS2Sender(t *testing.T) {
	for _, tt := range []struct{ rule, script, answers, queues string }{
		{"a repetition", "both/=1 both/=1 reconnect both/=1 -1 both/=1b", "+ + + + +", "1,1b|1,1b|"},
		{"a new session has no ids", "/a=1 replace /a=1", "+ +", "1,1||"},
		{"no queue", "/none=1 /a=1", "unrouted +", "1||"},
		{"a length limit", "/small=1 /small=2 /small=3 /a=3b", "+ + full +", "3b||1,2"},
		{"a length limit within a flush", "/small=1&/small=2&/small=3", "+ + full", "||1,2"},
		{"a full queue confirms a repetition", "/small=1 /small=2 reconnect /small=2", "+ + +", "||1,2"},
		{"all queues or none", "/small=1 /small=2 wide/=3", "+ + full", "||1,2"},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			brokertest.Run(t, queueTypes, func(r brokertest.Rig) {
				r.Exchange("wide", "fanout", "a", "small")
				r.Declare("session")
				o := NewQoS2Sender(r.Sender.Access(), r.Queue("session"), time.Now(), false)
				answers, number := new(answerList), uint64(0)
				for words := range strings.FieldsSeq(tt.script) {
					for word := range strings.SplitSeq(words, "&") {
						switch address, body, _ := strings.Cut(word, "="); {
						case word == "replace":
							_, err := r.VHost.DeleteQueue(r.Queue("session"), false, false, nil)
							r.Must(err)
							r.Declare("session")
							fallthrough
						case word == "reconnect":
							o = NewQoS2Sender(r.Sender.Access(), r.Queue("session"), time.Now(), false)
							continue
						case word[0] == '-':
							r.Must(o.Release(r.Sender, uint16(word[1]), answers, number))
						default:
							x, key, _ := strings.Cut(address, "/")
							m := r.Sender.Compose(x, key, &amqp.Properties{}, []byte(body))
							p := broker.Publishing{Message: m, Number: number}
							_, routed, err := o.Publish(r.Sender, &p, uint16(body[0]), answers)
							r.Must(err)
							if !routed {
								answers.note(number, "unrouted")
							}
						}
						number++
					}
					r.Sender.Flush()
					r.Pass(100 * time.Millisecond)
				}
				if got := strings.Join(answers.list[:number], " "); got != tt.answers {
					t.Errorf("the answers are %s, want %s", got, tt.answers)
				}
				if got := r.Drain("a", "b", "small"); got != tt.queues {
					t.Errorf("the queues have %s, want %s", got, tt.queues)
				}
				_, err := r.VHost.DeleteQueue(r.Queue("session"), false, false, nil)
				r.Must(err)
				r.Pass(time.Minute)
				if st := r.VHost.SystemQueue(QoS2).Queue.StatsSnapshot(); st.Transactions.Charged != 0 {
					t.Errorf("the session has left %+v", st.Transactions)
				}
			})
		})
	}
}

// The topics a/b.c and a/b/c have one routing key, and so one cached route.
func TestSessionKeyRoutes(t *testing.T) {
	brokertest.Run(t, queueTypes, func(r brokertest.Rig) {
		const session = broker.SessionQueuePrefix + "c"
		r.Declare(session)
		r.Declare("dying", "x-message-ttl", int64(0), "x-dead-letter-exchange", "dead")
		r.Exchange("dead", "topic")
		for _, b := range [][3]string{
			{"amq.topic", session, "a.*"}, {"amq.topic", "dying", "#"}, {"dead", session, "a.*"},
		} {
			r.Must(r.VHost.Bind(exchange.Binding{Source: b[0], Destination: b[1], Key: b[2]}, nil))
		}
		o := NewQoS2Sender(r.Sender.Access(), r.Queue(session), time.Now(), false)
		for i, key := range []string{"", "a.b%2Ec", "a.b%2Ec", "", "a%2Eb.c", "a.b%2Ec"} {
			p := broker.Publishing{Message: r.Sender.Compose("amq.topic", "a.b.c", &amqp.Properties{},
				fmt.Append(nil, i))}
			p.Message.SetAnnotations(amqp.Annotations{}.With(amqp.AnnotationSessionKey, key))
			var err error
			if i < 5 {
				_, err = r.Sender.Publish(&p)
			} else {
				_, _, err = o.Publish(r.Sender, &p, 1, new(answerList))
			}
			r.Must(err)
			r.Sender.Flush()
			synctest.Wait()
		}
		r.Pass(100 * time.Millisecond)
		if got := r.Drain(session); got != "1,2,5" {
			t.Errorf("the session has %v", got)
		}
	})
}
