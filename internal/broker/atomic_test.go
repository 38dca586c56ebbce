package broker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// A jmsRig is a vhost with a message log, and a publisher of AMQP 1.0. The fanout exchange "both" leads to the queues
// "a" and "b", like the deduplicating exchange "once". The queue "small" refuses a third message.
type jmsRig struct {
	*testing.T
	v *VHost
	s *Sender
}

func withJMSRig(t *testing.T, f func(r jmsRig)) {
	synctest.Test(t, func(t *testing.T) {
		v, _ := loggingVHost(t)
		v.broker.Gate().Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
		r := jmsRig{t, v, NewSender(Access{VHost: v, User: v.broker.Users().Root("ann")}, connection.Tap{})}
		r.s.Sections = true
		declareWith(t, v, "a")
		declareWith(t, v, "b")
		declareWith(t, v, "small", "x-max-length", int64(2), "x-overflow", "reject-publish-dlx",
			"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "b")
		r.exchange("both", "fanout", nil, "a", "b")
		cache := amqp.Table{{Name: "x-cache-size", Value: int64(9)}}
		r.exchange("once", exchange.DeduplicationType, cache, "a", "small")
		f(r)
	})
}

func (r jmsRig) exchange(name, kind string, args amqp.Table, queues ...string) {
	must(r.T, r.v.DeclareExchange(exchange.Spec{Name: name, Type: kind, Args: args}, nil, func() error { return nil }))
	for _, q := range queues {
		must(r.T, r.v.Bind(exchange.Binding{Source: name, Destination: q}, nil))
	}
}

// route routes a message for the word exchange/key=body. @N behind it is a delivery time in N milliseconds, and ! adds
// the header x-transaction-id.
func (r jmsRig) route(word string) (Publishing, error) {
	word, own := strings.CutSuffix(word, "!")
	word, delay, delayed := strings.Cut(word, "@")
	address, body, _ := strings.Cut(word, "=")
	x, key, _ := strings.Cut(address, "/")
	var transfer []byte
	if delayed {
		var ms int64
		fmt.Sscan(delay, &ms)
		transfer = fmt.Appendf(nil, "\x00\x53\x72\xc1\x1f\x02\xa3\x13%s\x83", amqp.DeliveryTimeHeader)
		transfer = binary.BigEndian.AppendUint64(transfer, uint64(clock.Millis()+ms))
	}
	var parsed amqp10.Message
	must(r.T, parsed.ParseTransfer(append(append(transfer, 0, 0x53, 0x75, 0xa0, byte(len(body))), body...)))
	var extra amqp.RawTable
	if own {
		extra = amqp.AppendTable(nil, amqp.Table{{Name: amqp.TransactionHeader, Value: "t"}})[4:]
	}
	m := message(x, key, body)
	m.Header = parsed.AppendStoredHeader(nil, extra)
	r.Cleanup(func() { m.Release(1) })
	p := Publishing{Message: m}
	err := r.s.Route(&p)
	p.Queues = slices.Clone(p.Queues)
	return p, err
}

func (r jmsRig) commit(words string) error {
	var list []Publishing
	for word := range strings.FieldsSeq(words) {
		p, err := r.route(word)
		must(r.T, err)
		list = append(list, p)
	}
	return CommitFunc(r.s, list, nil)
}

func (r jmsRig) publish(words string) {
	for word := range strings.FieldsSeq(words) {
		p, err := r.route(word)
		must(r.T, err)
		if !r.s.Send(&p) {
			r.Errorf("%s is not routed", word)
		}
		r.s.Flush()
	}
}

func (r jmsRig) queue(name string) *Queue {
	q, err := r.v.Queue(name, nil)
	must(r.T, err)
	return q
}

// drain empties the queues a, b and small, and checks the bodies.
func (r jmsRig) drain(want string) {
	r.Helper()
	var got []string
	for _, name := range []string{"a", "b", "small"} {
		got = append(got, strings.Join(all(r.T, r.queue(name)), ","))
	}
	if got := strings.Join(got, "|"); got != want {
		r.Errorf("the queues have %s, want %s", got, want)
	}
}

func (r jmsRig) pass(ms time.Duration) {
	time.Sleep(ms * time.Millisecond)
	synctest.Wait()
}

func TestCommitAtomically(t *testing.T) {
	for _, tt := range []struct {
		rule, before, commit, want, refusal string
		direct                              bool
	}{
		{"nothing", "", "", "||", "", true},
		{"one message", "", "/a=1", "1||", "", true},
		{"an unroutable message is left out", "", "/none=1 /small=2", "||2", "", true},
		{"in order, behind earlier publishes", "/a=0", "/a=1 both/=2 /b=3 /a=4", "0,1,2,4|2,3|", "", false},
		{"one message for two queues", "", "both/=1", "1|1|", "", false},
		{"a queue is filled", "/small=0", "/a=1 /small=2", "1||0,2", "", false},
		{"a queue lacks room for its share", "/small=0", "/a=1 /small=2 /small=3", "||0", "queue 'small'", true},
		{"a full queue makes no dead letter", "/small=0 /small=1", "/small=2", "||0,1", "queue 'small'", true},
		{"a deduplicating exchange", "", "once/=1 once/=2", "1,2||1,2", "", false},
		{"a full queue behind it", "/small=0 /small=1", "once/=2", "||0,1", "queue 'small'", true},
		{"a transaction within a transaction", "", "/a=1 /b=2!", "||", "x-transaction-id", true},
	} {
		t.Run(tt.rule, func(t *testing.T) {
			withJMSRig(t, func(r jmsRig) {
				r.publish(tt.before)
				err := r.commit(tt.commit)
				e, _ := errors.AsType[*amqp.Error](err)
				if (err == nil) != (tt.refusal == "") || err != nil && !strings.Contains(e.Text, tt.refusal) {
					r.Errorf("got %v, want %q", err, tt.refusal)
				}
				r.drain(tt.want)
				synctest.Wait()
				if direct := r.v.TransactionQueue() == nil; direct != tt.direct {
					r.Errorf("without the queue of transactions: %v", direct)
				}
				if st := r.v.TransactionStats(); st.Charged != 0 || st.Remembered != 0 {
					r.Errorf("the commit has left %+v", st)
				}
			})
		})
	}
}

// headerSession notes the content headers that basic.get answers.
type headerSession struct {
	got
	header []byte
}

func (s *headerSession) Got(d queue.Delivery, _ bool, _ int) {
	s.header = slices.Clone(d.Message.Header)
}

func TestAtomicCommitChangesNoMessage(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		r.exchange("history", "x-recent-history", nil, "a", "b")
		client := &answers{}
		p, _ := r.route("history/=1")
		reply, _ := r.route("/" + r.v.broker.Replies.Open(client) + "=2")
		must(r.T, CommitFunc(r.s, []Publishing{p, reply}, nil))
		var s headerSession
		if _, err := r.queue("a").Get(&s, true); err != nil || !bytes.Equal(s.header, p.Message.Header) {
			r.Errorf("the header is %q, want %q; %v", s.header, p.Message.Header, err)
		}
		if !slices.Equal(client.bodies, []string{"2"}) {
			r.Errorf("the direct replies are %q", client.bodies)
		}
		must(r.T, r.v.Bind(exchange.Binding{Source: "history", Destination: "small"}, nil))
		synctest.Wait()
		r.drain("|1|1")
	})
}

func TestAtomicCommitWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := leaderless(t)
		a.VHost.broker.Gate().Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
		r := jmsRig{t, a.VHost, NewSender(a, connection.Tap{})}
		r.s.Sections = true
		for _, words := range []string{"/s=1", "/s=1 /s=2"} {
			if e, ok := r.commit(words).(*amqp.Error); !ok || !strings.Contains(e.Text, "no node leads queue 's'") {
				t.Errorf("%s: %v", words, e)
			}
		}
	})
}

func TestAtomicCommitWithoutLeaderOfTransactions(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		must(r.T, r.commit("both/=1"))
		r.v.TransactionQueue().Follow(nil)
		if e, ok := r.commit("both/=2").(*amqp.Error); !ok || !strings.Contains(e.Text, "transactions of vhost") {
			r.Errorf("got %v", e)
		}
		r.drain("1|1|")
	})
}

// The first commit is answered while its message still waits for the queue a.
func TestCommitOfOneMessageOvertakesNoCommit(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		a := r.queue("a")
		a.Follow(nil)
		must(r.T, r.commit("both/=1"))
		r.pass(queue.LeaderTimeout - 1500) // a has refused the message, which is sent again in half a second
		a.Lead(queue.Storage{})
		must(r.T, r.commit("/a=2"))
		r.pass(1000)
		r.drain("1,2|1|")
	})
}

func TestScheduledDeliveryAtTheBudget(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		exhaustTimers(r.v)
		if e, ok := r.commit("/a=1@1000").(*amqp.Error); !ok || !strings.Contains(e.Text, "no room in delayed") {
			r.Errorf("got %v", e)
		}
	})
}

func TestScheduledDelivery(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		client := &answers{}
		r.exchange("topic", "fanout", nil)
		r.publish("/a=now@0 /a=past@-5000")
		r.drain("now,past||")
		if r.v.QueueOfExchange(Scheduled) != nil {
			r.Error("there is a queue for scheduled messages")
		}
		r.publish("/a=2@1700 both/=1@1500 topic/=3@1700 /" + r.v.broker.Replies.Open(client) + "=4@1700")
		must(r.T, r.v.Bind(exchange.Binding{Source: "topic", Destination: "small"}, nil))
		r.pass(1499)
		if n, _ := r.v.Delayed(Scheduled); n != 4 || r.v.broker.storedBytes([]string{"/"})[0] < 4 {
			r.Errorf("%d messages with %d bytes wait", n, r.v.broker.storedBytes([]string{"/"}))
		}
		r.drain("||")
		r.pass(1)
		if len(client.bodies) > 0 {
			r.Error("the direct reply is early")
		}
		r.v.Delayed(Scheduled) // for the race detector: the read above precedes the queue's next turn
		r.drain("1|1|")
		r.pass(200)
		r.drain("2||3")
		if dropped, _ := r.v.DelayedDropped(Scheduled); len(client.bodies) != 1 || dropped != 0 {
			r.Errorf("the direct replies are %q, and %d messages are dropped", client.bodies, dropped)
		}
	})
}

func TestScheduledDeliveryInCommit(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		due, _ := r.route("/a=due@100")
		later, _ := r.route("both/=later@1000")
		r.pass(500)
		r.drain("||")
		must(r.T, CommitFunc(r.s, []Publishing{due, later}, nil))
		must(r.T, r.commit("/small=alone@500"))
		r.pass(499)
		r.drain("due||")
		r.pass(1)
		r.drain("later|later|alone")
	})
}

func TestScheduledMessageFollowsItsQueue(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		declareWith(r.T, r.v, "old")
		r.publish("/old=1@1000")
		rename, err := r.s.access.EditQueue("old", Alteration{Name: "new", NoAlias: true})
		must(r.T, err)
		err = rename.Commit(r.Context(), false)
		must(r.T, err)
		r.pass(1000)
		if got := all(r.T, r.queue("new")); len(got) != 1 {
			r.Errorf("the renamed queue has %q", got)
		}
	})
}

func TestScheduledDeliveryIsRefused(t *testing.T) {
	withJMSRig(t, func(r jmsRig) {
		refused := func(err error, text string) {
			r.Helper()
			if err == nil || !strings.Contains(err.Error(), text) {
				r.Errorf("got %v, want %q", err, text)
			}
		}
		route := func(word string) error {
			_, err := r.route(word)
			return err
		}
		refused(route("/a=1@320000000000"), "ten years")
		open := r.v.broker.Gate().State()
		r.v.broker.Gate().Set(&versions.State{Finalized: 11, Active: 11})
		refused(route("/a=1@1000"), "needs cluster version")
		refused(r.commit("both/=1"), "needs cluster version")
		r.v.broker.Gate().Set(open)
		r.publish("/a=1@1000")
		a := r.s.access
		refused(route(Scheduled+"/a=1@1000"), "internal exchange")
		refused(a.Bind(exchange.Binding{Source: Scheduled, Destination: "a"}), "cannot have bindings")
		refused(a.Bind(exchange.Binding{Source: "both", Destination: Scheduled, ToExchange: true}), "cannot have")
		refused(a.MayReceive(Scheduled, "#"), "cannot have bindings")
		refused(a.DeleteExchange(Scheduled, false), "not allowed")
		refused(a.DeclareExchange(exchange.Spec{Name: "x", Type: scheduledType}), "unknown exchange type")
	})
}
