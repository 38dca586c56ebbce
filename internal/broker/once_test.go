package broker

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/queue"
)

// onceAnswers notes + for a confirm, full for a definite refusal, and ? for any other.
type onceAnswers struct {
	mu   sync.Mutex // guards list
	list [16]string // by number
}

func (a *onceAnswers) note(number uint64, text string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.list[number] = text
}

func (a *onceAnswers) Refused(number uint64, _ queue.Refusal) { a.note(number, "full") }

func (a *onceAnswers) Confirmed(numbers []uint64, ok bool) {
	for _, n := range numbers {
		a.note(n, map[bool]string{true: "+", false: "?"}[ok])
	}
}

// In a script, exchange/key=body publishes under the packet id in the body's first digit, and -N releases an id. Words
// that & joins share a flush.
func TestOnceSender(t *testing.T) {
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
			withJMSRig(t, func(r jmsRig) {
				r.exchange("wide", "fanout", nil, "a", "small")
				declareWith(t, r.v, "session")
				o := r.s.NewOnceSender(r.queue("session"), time.Now(), false)
				answers, number := new(onceAnswers), uint64(0)
				for words := range strings.FieldsSeq(tt.script) {
					for word := range strings.SplitSeq(words, "&") {
						switch address, body, _ := strings.Cut(word, "="); {
						case word == "replace":
							_, err := r.v.DeleteQueue(r.queue("session"), false, false, nil)
							must(t, err)
							declareWith(t, r.v, "session")
							fallthrough
						case word == "reconnect":
							o = r.s.NewOnceSender(r.queue("session"), time.Now(), false)
							continue
						case word[0] == '-':
							must(t, o.Release(uint16(word[1]), answers, number))
						default:
							x, key, _ := strings.Cut(address, "/")
							m := r.s.Compose(x, key, &amqp.Properties{}, []byte(body))
							p := Publishing{Message: m, Number: number}
							_, routed, err := o.Publish(&p, uint16(body[0]), answers)
							must(t, err)
							if !routed {
								answers.note(number, "unrouted")
							}
						}
						number++
					}
					r.s.Flush()
					r.pass(100)
				}
				if got := strings.Join(answers.list[:number], " "); got != tt.answers {
					t.Errorf("the answers are %s, want %s", got, tt.answers)
				}
				r.drain(tt.queues)
				_, err := r.v.DeleteQueue(r.queue("session"), false, false, nil)
				must(t, err)
				r.pass(60_000)
				if st := r.v.reserved(ExactlyOnce).StatsSnapshot(); st.Transactions.Charged != 0 {
					t.Errorf("the session has left %+v", st.Transactions)
				}
			})
		})
	}
}

// The topics a/b.c and a/b/c have one routing key, and so one cached route.
func TestSessionKeyRoutes(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		const session = SessionQueuePrefix + "c"
		declareWith(t, r.v, session)
		declareWith(t, r.v, "dying", "x-message-ttl", int64(0), "x-dead-letter-exchange", "dead")
		r.exchange("dead", "topic", nil)
		for _, b := range [][3]string{
			{"amq.topic", session, "a.*"}, {"amq.topic", "dying", "#"}, {"dead", session, "a.*"},
		} {
			must(t, r.v.Bind(exchange.Binding{Source: b[0], Destination: b[1], Key: b[2]}, nil))
		}
		o := r.s.NewOnceSender(r.queue(session), time.Now(), false)
		for i, key := range []string{"", "a.b%2Ec", "a.b%2Ec", "", "a%2Eb.c", "a.b%2Ec"} {
			p := Publishing{Message: r.s.Compose("amq.topic", "a.b.c", &amqp.Properties{}, fmt.Append(nil, i))}
			p.Message.SetAnnotations(amqp.Annotations{}.With(amqp.AnnotationSessionKey, key))
			var err error
			if i < 5 {
				_, err = r.s.Publish(&p)
			} else {
				_, _, err = o.Publish(&p, 1, new(onceAnswers))
			}
			must(t, err)
			r.s.Flush()
			synctest.Wait()
		}
		r.pass(100)
		if got := all(t, r.queue(session)); !slices.Equal(got, []string{"1", "2", "5"}) {
			t.Errorf("the session has %v", got)
		}
	})
}
