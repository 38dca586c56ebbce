package queue_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/rpc"
)

// A gatewayRig is a gateway with its targets, which count from 1, and the gateway's proxy on another node.
type gatewayRig struct {
	*queuetest.Link
	t       *testing.T
	proxy   *queue.Queue
	targets []*queue.Queue
	readers []*subscriber
	copies  int // of messages that have crossed the link
}

func inGateway(t *testing.T, typ queue.Type, targets, inboxMax int, f func(r *gatewayRig)) {
	synctest.Test(t, func(t *testing.T) {
		r, cfg, owner := &gatewayRig{t: t}, queue.Config{Type: typ}, queuetest.NopOwner{}
		for range targets {
			q := queue.New(cfg, queue.NoSettings(), owner, queue.DefaultInboxMax, queue.Storage{})
			defer q.Remove()
			s := &subscriber{reads: true, NoAck: true}
			s.subscribe(t, q)
			r.targets, r.readers = append(r.targets, q), append(r.readers, s)
		}
		gateway := queue.NewWithEngine(queue.Gateway(func(target uint64) *queue.Queue {
			if target > uint64(targets) {
				return nil
			}
			return r.targets[target-1]
		}), cfg, queue.NoSettings(), owner, inboxMax, queue.Storage{})
		defer gateway.Remove()
		r.proxy = queue.NewProxy(cfg, queue.NoSettings(), owner, inboxMax)
		defer r.proxy.Remove()
		r.Link = queuetest.Connect(t, r.proxy, gateway)
		defer r.Sever(true)
		receive := r.Receive[0]
		r.Receive[0] = func(session uint64, messages []rpc.Message, done func()) {
			for _, n := range messages {
				if n.Kind == rpc.Put && !n.Has(rpc.Same) {
					r.copies++
				}
			}
			receive(session, messages, done)
		}
		r.proxy.Follow(r.Ends[0])
		f(r)
	})
}

// publish publishes the message with a number to some targets, in one batch.
func (r *gatewayRig) publish(from queue.Publisher, number uint64, size int, targets ...uint64) {
	m := queuetest.Message{Body: strconv.FormatUint(number, 10), Size: size}.Compose()
	defer m.Release(1)
	m.SetAnnotations(amqp.Annotations{}.With(amqp.AnnotationMQTT, "x")) // a Pipeline needs one
	var events []queue.Event
	for _, target := range targets {
		ev := queue.Publish(m, from, number)
		ev.SetTarget(target)
		events = append(events, ev)
	}
	r.proxy.Post(events...)
	synctest.Wait()
}

// move delivers frames until none is left.
func (r *gatewayRig) move() {
	for r.Move(0, 1)+r.Move(1, 1) > 0 {
		synctest.Wait()
	}
}

// setFull makes a target refuse all publishes, or none.
func (r *gatewayRig) setFull(target int, full bool) {
	set := queue.NoSettings()
	if full {
		set.MaxBytes, set.Overflow = 0, queue.RejectPublish
	}
	r.readers[target-1].reads = !full
	r.targets[target-1].Set(set)
	synctest.Wait()
}

func (r *gatewayRig) want(what string, got any, want string) {
	r.t.Helper()
	if fmt.Sprint(got) != want {
		r.t.Errorf("%s: got %v, want %s", what, got, want)
	}
}

func (r *gatewayRig) received() (all [][]uint64) {
	for _, s := range r.readers {
		all = append(all, s.numbers)
	}
	return all
}

// An answerLog is a publisher that notes its answers: "1+" for a confirm, "1-" for a refusal, "1!" if it has a reason.
type answerLog struct {
	order *queue.Pipeline // may be nil

	mu      sync.Mutex
	answers []string
}

func (a *answerLog) Pipeline() *queue.Pipeline { return a.order }

func (a *answerLog) Refused(number uint64, _ queue.Refusal) { a.note(number, "!") }

func (a *answerLog) Confirmed(numbers []uint64, ok bool) {
	for _, number := range numbers {
		a.note(number, map[bool]string{true: "+", false: "-"}[ok])
	}
}

func (a *answerLog) note(number uint64, sign string) {
	if sign != "+" && a.order != nil {
		a.order.Break()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answers = append(a.answers, fmt.Sprint(number, sign))
}

func (a *answerLog) String() string {
	return strings.Join(slices.Sorted(slices.Values(a.answers)), " ")
}

func upTo(n uint64) (list []uint64) {
	for i := range n {
		list = append(list, i+1)
	}
	return list
}

// The message is charged once too. Otherwise it would exceed the proxy's limit, and QoS 0 would drop the second one.
func TestGatewayGetsMessageOnce(t *testing.T) {
	for _, typ := range []queue.Type{queue.Classic, queue.QoS0} {
		inGateway(t, typ, 1000, 1<<20, func(r *gatewayRig) {
			var from confirms
			r.Delay()
			r.publish(&from, 1, 10_000, upTo(1000)...)
			r.publish(&from, 2, 100, upTo(1000)...)
			r.move()
			r.want("copies and answers", []any{r.copies, from}, "[2 {2000 0}]")
			r.want("received", slices.CompactFunc(r.received(), slices.Equal), "[[1 2]]")
		})
	}
}

func TestGatewayAnswersForEachTarget(t *testing.T) {
	inGateway(t, queue.Classic, 2, 1<<20, func(r *gatewayRig) {
		var from answerLog
		r.setFull(2, true)
		r.publish(&from, 1, 10, 1, 2, 3)
		r.want("a queue, a full one and a deleted one", &from, "1! 1+ 1+")

		m := queuetest.Message{Body: "2"}.Compose()
		defer m.Release(1)
		deleted := queue.NewProxy(queue.Config{}, queue.NoSettings(), queuetest.NopOwner{}, 1<<20)
		defer deleted.Remove()
		deleted.SetGateway(r.proxy, 3)
		queuetest.Apply(deleted, queue.PublishNeeded(m, &from, 2))
		synctest.Wait()
		r.want("with a publish that needs its queue", &from, "1! 1+ 1+ 2-")
	})
}

// A refusal stops the publishes that its own publisher has in flight, and no others.
func TestGatewayKeepsPipelinesApart(t *testing.T) {
	inGateway(t, queue.Classic, 2, 1<<20, func(r *gatewayRig) {
		refused, other := answerLog{order: new(queue.Pipeline)}, answerLog{order: new(queue.Pipeline)}
		r.publish(nil, 0, 10, 3) // opens the RPC session
		r.Delay()
		r.setFull(1, true)
		r.publish(&refused, 1, 10, 1)
		r.publish(&other, 2, 10, 2)
		r.Move(0, 2)
		synctest.Wait()
		r.setFull(1, false)
		r.publish(&refused, 3, 10, 1)
		r.publish(&other, 4, 10, 1, 2)
		r.Move(0, 2)
		synctest.Wait()
		r.move()
		r.want("answers", []any{&refused, &other}, "[1! 3- 2+ 4+ 4+]")

		refused.order.Reset()
		r.publish(&refused, 5, 10, 1)
		r.move()
		r.want("received", r.received(), "[[4 5] [2 4]]")
	})
}

// A target that is busy answers later, on its own runner. Meanwhile its message counts, and other targets answer.
func TestGatewayWaitsForBusyTarget(t *testing.T) {
	inGateway(t, queue.Classic, 2, 100_000, func(r *gatewayRig) {
		var from answerLog
		resume := make(chan struct{})
		go r.targets[1].Consume(&queue.Consumer{Session: queuetest.NopSession{}}, func() { <-resume })
		synctest.Wait()
		r.publish(&from, 1, 60_000, 1, 2)
		r.publish(&from, 2, 60_000, 1, 2)
		r.want("answers of the first target", &from, "1+ 2+")
		passed := false
		go func() {
			m := queuetest.Message{Body: "3"}.Compose()
			defer m.Release(1)
			ev := queue.Publish(m, nil, 0)
			ev.SetTarget(1)
			r.proxy.Submit([]queue.Event{ev})
			passed = true
		}()
		synctest.Wait()
		r.want("a publisher has passed", passed, "false")
		close(resume)
		synctest.Wait()
		r.want("in the end", []any{passed, &from, r.received()}, "[true 1+ 1+ 2+ 2+ [[1 2 3] [1 2]]]")
	})
}

// However often the link breaks, each target gets each of its messages once, in order.
func TestGatewayAcrossBrokenLinks(t *testing.T) {
	const targets = 5
	for seed := range uint64(100) {
		inGateway(t, queue.Classic, targets, 64<<20, func(r *gatewayRig) {
			random, want := rand.New(rand.NewPCG(seed, 0)), make([][]uint64, targets)
			var from, wantAnswers confirms
			r.Delay()
			for _, number := range upTo(40) {
				var some []uint64
				for _, i := range random.Perm(targets)[:1+random.IntN(targets)] {
					some, want[i] = append(some, uint64(i+1)), append(want[i], number)
				}
				wantAnswers.accepted += len(some)
				r.publish(&from, number, []int{10, 2000, 300_000}[random.IntN(3)], some...) // the last fills a frame
				for range 4 {
					r.Move(random.IntN(2), random.IntN(3))
					synctest.Wait()
				}
				if random.IntN(5) == 0 {
					r.Sever(false)
					synctest.Wait()
				}
			}
			r.move()
			r.want(fmt.Sprint("seed ", seed), []any{from, r.received()}, fmt.Sprint([]any{wantAnswers, want}))
		})
	}
}

func TestGatewayOfSilentNode(t *testing.T) {
	inGateway(t, queue.Classic, 2, 1<<20, func(r *gatewayRig) {
		var from answerLog
		r.Sever(true)
		r.publish(&from, 1, 10, 1, 2)
		time.Sleep(queue.LeaderTimeout * time.Millisecond)
		synctest.Wait()
		r.want("answers", &from, "1- 1-")
	})
}
