package crash

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

var orderCount = flag.Int("orders", 600, "number of orders in TestOrderInCluster and TestOrderInPartitions")

const (
	orderSteps   = 5
	orderWorkers = 16
	orderBatch   = 100 // orders whose steps are published together
)

// An orderBook is what the consumers have observed about the orders.
type orderBook struct {
	t *testing.T

	mu      sync.Mutex // guards the fields below
	done    []int      // by order: number of its steps that were processed
	next    []int      // by order: the step after the one that was delivered last
	holders []*worker  // by order
	steps   int        // sum of done
	again   int        // deliveries of steps that were processed already
}

// A worker is one channel of a consumer.
type worker struct {
	node *process
	dead bool // its node is being killed, so it holds nothing
}

// begin checks a delivery, and records that w holds its order.
func (b *orderBook) begin(w *worker, m *client.Delivery) (order, step int) {
	order, step = int(m.Headers["order"].(int32)), int(m.Body[0])
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.dead {
		return order, step
	}
	if h := b.holders[order]; h != nil && !h.dead {
		b.t.Errorf("order %d is at two consumers", order)
	}
	if step > min(b.done[order], b.next[order]) || step < b.done[order] && !m.Redelivered {
		b.t.Errorf("order %d: step %d after %d steps, redelivered: %v", order, step, b.done[order], m.Redelivered)
	}
	b.holders[order], b.next[order] = w, step+1
	return order, step
}

// end records that w is about to settle a delivery. It reports whether w may acknowledge it.
func (b *orderBook) end(w *worker, order, step int, processed bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.dead {
		return false
	}
	b.holders[order] = nil
	switch {
	case !processed:
	case step == b.done[order]:
		b.done[order]++
		b.steps++
	default:
		b.again++
	}
	return processed
}

// work consumes until it fails by chance, or the channel or ctx ends.
func (b *orderBook) work(ctx context.Context, w *worker, r *rand.Rand) {
	conn, err := client.Dial("amqp://guest:guest@" + w.node.addr + "/")
	if err != nil {
		return
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil || ch.Qos(1+r.IntN(20), 0, false) != nil {
		return
	}
	list, err := ch.ConsumeWithContext(ctx, "orders", "", false, false, false, false, nil)
	if err != nil {
		return
	}
	for m := range list {
		order, step := b.begin(w, &m)
		k := r.IntN(200)
		if k%20 == 0 {
			ch.QueueDeclarePassive("orders", true, false, false, false, nil) // holds the order for a round trip
		}
		if b.end(w, order, step, k >= 10) {
			m.Ack(false)
		} else if k == 0 {
			return
		} else {
			m.Nack(false, true)
		}
	}
}

// publishOrders publishes the steps of some orders, interleaved, and repeats them until all are confirmed. The producer
// sequence makes that safe, and keeps the publishes that a failover repeats out of the queue.
func publishOrders(ch *client.Channel, from, to int) error {
	for step := range orderSteps {
		for confirmed := false; !confirmed; {
			var confirms []*client.DeferredConfirmation
			for order := from; order < to; order++ {
				d, err := ch.PublishWithDeferredConfirm("", "orders", false, false, client.Publishing{
					DeliveryMode: client.Persistent, Body: bytes.Repeat([]byte{byte(step)}, 200),
					Headers: client.Table{
						"order": int32(order), "x-producer-id": "step " + strconv.Itoa(step),
						"x-producer-sequence": int64(order + 1),
					},
				})
				if err != nil {
					return err
				}
				confirms = append(confirms, d)
			}
			confirmed = true
			for _, d := range confirms {
				confirmed = d.Wait() && confirmed
			}
		}
	}
	return nil
}

func TestOrderInCluster(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	checkOrder(t, client.Table{}, 2, func(nodes []*process, _ int) int { return leaderOf(t, nodes, "orders") })
}

// Each node leads partitions, and is killed once.
func TestOrderInPartitions(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	checkOrder(t, client.Table{"x-partitions": 6}, 3, func(_ []*process, round int) int { return round % 3 })
}

// checkOrder publishes orders of five steps to a quorum queue with order by key and further args. Consumers on all
// three nodes return messages and close their connections at random. In each but the last round, the node victim is
// killed.
//
// No step is delivered before the previous one was processed, and all are processed in the end. A step may be
// delivered again if its acknowledgement was lost with the leader, but then it is marked.
func checkOrder(t *testing.T, args client.Table, kills int, victim func(nodes []*process, round int) int) {
	nodes := newCluster(t, 3, "warren.cache_bytes = 1MiB\n")
	startAll(nodes)
	conn := nodes[0].dial()
	maps.Copy(args, client.Table{"x-queue-type": "quorum", "x-message-group": "order", "x-delivery-limit": -1})
	if _, err := nodes[0].channel(conn).QueueDeclare("orders", true, false, false, false, args); err != nil {
		t.Fatal(err)
	}
	conn.Close()
	n := *orderCount
	b := &orderBook{t: t, done: make([]int, n), next: make([]int, n), holders: make([]*worker, n)}
	var workers [orderWorkers]*worker // guarded by b.mu, like down
	var down *process
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for i := range workers {
		running.Go(func() { // ends with ctx
			for r := rand.New(rand.NewPCG(uint64(i), 0)); ctx.Err() == nil; {
				w := &worker{node: nodes[r.IntN(len(nodes))]}
				b.mu.Lock()
				workers[i] = w
				up := w.node != down
				b.mu.Unlock()
				if up {
					b.work(ctx, w, r)
				}
			}
		})
	}
	reach := func(steps int) {
		for had := -1; had < steps && !t.Failed(); {
			wait.UntilNil(t, "the next step", func() error {
				b.mu.Lock()
				defer b.mu.Unlock()
				if b.steps == had {
					return fmt.Errorf("%d of %d steps are processed", had, steps)
				}
				had = b.steps
				return nil
			})
		}
	}
	for round := range kills + 1 {
		leader := victim(nodes, round)
		conn := nodes[(leader+1)%3].dial()
		ch := nodes[0].channel(conn)
		if err := ch.Confirm(false); err != nil {
			t.Fatal(err)
		}
		from, to := n*round/(kills+1), n*(round+1)/(kills+1)
		published := make(chan error, 1)
		go func() { // ends when the orders are confirmed, or with the connection
			var err error
			for first := from; first < to && err == nil; first += orderBatch {
				err = publishOrders(ch, first, min(to, first+orderBatch))
			}
			published <- err
		}()
		if round < kills {
			reach(orderSteps * (from + (to-from)/3))
			b.mu.Lock()
			down = nodes[leader]
			for _, w := range workers {
				if w != nil && w.node == down {
					w.dead = true
				}
			}
			b.mu.Unlock()
			nodes[leader].kill()
			nodes[leader].start()
			b.mu.Lock()
			down = nil
			b.mu.Unlock()
		}
		if err := <-published; err != nil {
			t.Fatal(err)
		}
		conn.Close()
	}
	reach(orderSteps * n)
	stop()
	running.Wait()
	t.Logf("%d steps, of which %d were processed again", b.steps, b.again)
}
