package node

import (
	"fmt"
	"slices"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/limits/fair"
	"github.com/warrenmq/warren/internal/protocol/jms"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/selector"
)

// served returns the queue as the client's node has it.
func (q *partitioned) served() *broker.Queue {
	v, err := q.node.broker.VHost("/")
	must(q.t, err)
	whole, err := v.Queue(q.name, nil)
	must(q.t, err)
	return whole
}

// browseBodies returns the remaining bodies that b finds, in steps of three.
func browseBodies(t *testing.T, b *jms.Browser) (bodies []string) {
	t.Helper()
	for {
		list, done, err := b.Next(3, 1<<20)
		if err != nil || len(list) > 3 {
			t.Fatalf("%d messages, %v", len(list), err)
		}
		for _, f := range list {
			bodies = append(bodies, string(f.Message.Body))
		}
		queue.ReleaseFound(list)
		if done {
			return bodies
		}
	}
}

func checkBrowser(t *testing.T, here, there *Node) {
	q := declarePartitioned(t, here, "browsed").on(there)
	q.send(200, "key")
	sel, err := selector.Parse("key LIKE '19_' OR key = '7'")
	must(t, err)
	all, some := jms.NewBrowser(q.served(), nil, fair.Pacer{}), jms.NewBrowser(q.served(), sel, fair.Pacer{})
	if got := browseBodies(t, all); len(got) != 200 || len(slices.Compact(slices.Sorted(slices.Values(got)))) != 200 {
		t.Errorf("without a selector: %v", got)
	}
	got := slices.Sorted(slices.Values(browseBodies(t, some)))
	if fmt.Sprint(got) != "[190 191 192 193 194 195 196 197 198 199 7]" {
		t.Errorf("with a selector: %v", got)
	}
	q.send(8, "key")
	if got := browseBodies(t, some); fmt.Sprint(got) != "[7]" || q.count().Messages != 208 {
		t.Errorf("later: %v, of %d messages", got, q.count().Messages)
	}
}

func TestBrowserOfSubscription(t *testing.T) { bubble.Run(t, testBrowserOfSubscription) }

func testBrowserOfSubscription(t *testing.T) {
	q := (&partitioned{t: t, name: "s"}).on(newRestartable(t).Node)
	_, err := q.QueueDeclare("s", true, false, false, false, client.Table{"x-queue-type": "stream"})
	must(t, err)
	args := client.Table{"x-subscribe": "s", "x-selector": "n <> '1'"}
	_, err = q.QueueDeclare("sub", true, false, false, false, args)
	must(t, err)
	q.send(3, "n")
	if _, _, err := jms.NewBrowser(q.served(), nil, fair.Pacer{}).Next(1, 1); err == nil {
		t.Error("a stream can be browsed")
	}
	q.name = "sub"
	b := jms.NewBrowser(q.served(), nil, fair.Pacer{})
	var got []string
	wait.Until(t, "the subscription has the messages", func() bool {
		got = append(got, browseBodies(t, b)...)
		return slices.Contains(got, "2")
	})
	if fmt.Sprint(got) != "[0 2]" {
		t.Errorf("got %v", got)
	}
}

// A getter keeps the last delivery of basic.get.
type getter struct {
	queuetest.NopSession
	handle  queue.Handle
	history string
}

func (g *getter) Got(d queue.Delivery, _ bool, _ int) {
	note, _ := amqp.Headers(d.Message.Header).Value("x-note")
	g.handle, g.history = d.Handle, fmt.Sprintf("%s %d %v", d.Message.Body, d.Failures, note)
}

// Failures, annotations and the position of a Browser survive the loss of the leader.
func TestModifiedMessageAndBrowserAfterFailover(t *testing.T) {
	bubble.Run(t, testModifiedMessageAndBrowserAfterFailover)
}

func testModifiedMessageAndBrowserAfterFailover(t *testing.T) {
	nodes := several(t, 3)
	first := (&partitioned{t: t, name: "q"}).on(nodes[0])
	_, err := first.QueueDeclare("q", true, false, false, false, client.Table{"x-queue-type": "quorum"})
	must(t, err)
	leader := slices.IndexFunc(nodes, func(n *Node) bool {
		return n.Name() == nodes[0].member.Load().Leader(first.served().Number())
	})
	q := first.on(nodes[(leader+1)%3])
	q.send(6, "")
	served, g := q.served(), new(getter)
	get := func(want string) {
		t.Helper()
		if got, err := served.Get(g, false); !got || g.history != want {
			t.Fatalf("got %q, %v, want %q", g.history, err, want)
		}
	}
	get("0 0 <nil>")
	served.Submit([]queue.Event{queue.Reject(g.handle, true)})
	get("0 1 <nil>")
	note := amqp10.Append(nil, amqp10.Map{{Key: amqp10.Symbol("x-note"), Value: "later"}})
	served.Submit([]queue.Event{queue.Modify(queue.Return(g.handle), note)})
	b := jms.NewBrowser(served, nil, fair.Pacer{})
	list, _, err := b.Next(2, 1<<20)
	must(t, err)
	queue.ReleaseFound(list)
	q.send(1, "") // its confirm follows the commit of the earlier records
	must(t, nodes[leader].StopApp())
	if got := browseBodies(t, b); fmt.Sprint(got) != "[2 3 4 5 0]" {
		t.Errorf("the browser goes on with %v", got)
	}
	get("0 1 later")
}
