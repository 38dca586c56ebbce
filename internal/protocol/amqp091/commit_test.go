package amqp091

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// A manualLog is a single node's log whose durable changes wait until the test commits them.
type manualLog struct {
	*single
	waits   chan int   // gets the number of changes of each commit that waits
	commits chan error // gets its outcome
}

func (g *manualLog) ProposeLazily(ops ...[]byte) ([]any, error) { return g.single.Propose(ops...) }

func (g *manualLog) Propose(ops ...[]byte) ([]any, error) {
	g.waits <- len(ops)
	if err := <-g.commits; err != nil {
		return nil, err
	}
	return g.single.Propose(ops...)
}

// commit waits for the next commit, ends it with err, and returns its number of changes.
func (g *manualLog) commit(t *testing.T, err error) int {
	t.Helper()
	n := next(t, "a commit", g.waits)
	g.commits <- err
	return n
}

// connectWithManualLog makes a host whose definitions are in a manualLog, and a client on channel 1.
func connectWithManualLog(t *testing.T) (*manualLog, *raw) {
	t.Helper()
	g, h := startWithManualLog(t, start)
	r := h.raw()
	r.open(1)
	return g, r
}

// startWithManualLog makes a host whose definitions are in a manualLog, with start or startWithoutPort.
func startWithManualLog(t *testing.T, start func(testing.TB, func(*options)) *host) (*manualLog, *host) {
	t.Helper()
	g := &manualLog{single: &single{alone: true}, waits: make(chan int, 1), commits: make(chan error, 1)}
	b := broker.New(broker.Options{Cluster: g})
	g.b = b
	b.Begin()
	g.commits <- nil
	_, err := b.AddVHost("/")
	must(t, err)
	<-g.waits
	return g, start(t, func(o *options) { o.Broker = b })
}

// names reads n methods of channel 1 and returns their names.
func (r *raw) names(n int) (out []string) {
	r.t.Helper()
	for len(out) < n {
		if f := r.frame(); f.Type == amqp.FrameMethod {
			out = append(out, r.parse(f).ID().String())
		}
	}
	return out
}

// Answers for durable definitions, and all that comes after them, wait for the commit; one commit serves many.
func TestAnswersWaitForTheCommit(t *testing.T) {
	g, r := connectWithManualLog(t)
	r.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
	r.call(1, &amqp.QueueDeclare{Queue: "transient"}, &amqp.QueueDeclareOk{})
	r.send(1, &amqp.ExchangeDeclare{Exchange: "x", Type: "fanout", Durable: true})
	r.send(1, &amqp.QueueDeclare{Queue: "q", Durable: true, NoWait: true})
	r.send(1, &amqp.QueueBind{Queue: "q", Exchange: "amq.fanout"})
	r.send(1, &amqp.QueueDeclare{Queue: "r", Durable: true})
	r.publish(1, "", "r", false, "m")
	r.send(1, &amqp.QueueDelete{Queue: "q"})
	r.send(1, &amqp.QueueDelete{Queue: "r"})
	r.send(1, &amqp.QueueDeclare{Queue: "r", Durable: true})
	r.flush()
	for i, want := range []int{4, 2, 1} {
		if n := g.commit(t, nil); n != want {
			t.Errorf("commit %d has %d changes, want %d", i, n, want)
		}
	}
	want := []string{"exchange.declare-ok", "queue.bind-ok", "queue.declare-ok", "basic.ack",
		"queue.delete-ok", "queue.delete-ok", "queue.declare-ok"}
	got := r.names(len(want))
	if i := slices.Index(got, "basic.ack"); i > 3 { // a confirm may be overtaken
		got = slices.Insert(slices.Delete(got, i, i+1), 3, "basic.ack")
	}
	if !slices.Equal(got, want) {
		t.Errorf("after the commits: %v\nwant %v", got, want)
	}
}

// A queue that is not yet durable is invisible, so that no message can be confirmed and then lost with it.
func TestNothingBeforeTheCommit(t *testing.T) {
	g, h := startWithManualLog(t, start)
	r, other := h.raw(), h.raw()
	r.open(1)
	other.open(1)
	r.send(1, &amqp.QueueDeclare{Queue: "q", Durable: true})
	r.flush()
	next(t, "a commit", g.waits)
	other.call(1, &amqp.QueueDeclare{Queue: "q", Passive: true}, &amqp.ChannelClose{})
	g.commits <- nil
	r.until(1, &amqp.QueueDeclareOk{})
}

// A client that deletes a queue from which it consumes gets the answer before the basic.cancel.
func TestCancelAfterDeleteOk(t *testing.T) {
	g, r := connectWithManualLog(t)
	r.send(1, &amqp.QueueDeclare{Queue: "q", Durable: true})
	r.send(1, &amqp.BasicConsume{Queue: "q"})
	r.send(1, &amqp.QueueDelete{Queue: "q"})
	r.flush()
	g.commit(t, nil)
	g.commit(t, nil)
	want := []string{"queue.declare-ok", "basic.consume-ok", "queue.delete-ok", "basic.cancel"}
	if got := r.names(len(want)); !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// The error for a refused change comes after the answers to earlier changes.
func TestErrorAfterAnswers(t *testing.T) {
	g, r := connectWithManualLog(t)
	r.send(1, &amqp.QueueDeclare{Queue: "q", Durable: true})
	r.send(1, &amqp.QueueDeclare{Queue: "q"})
	r.flush()
	g.commit(t, nil)
	if got, want := r.names(2), []string{"queue.declare-ok", "channel.close"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// A failed commit closes the connection with INTERNAL_ERROR, and no answer was sent.
func TestFailedCommit(t *testing.T) {
	for _, behind := range []amqp.Method{nil, &amqp.BasicQos{}, &amqp.QueueDeclare{Queue: "q"}} {
		g, r := connectWithManualLog(t)
		r.send(1, &amqp.QueueDeclare{Queue: "q", Durable: true})
		if behind != nil {
			r.send(1, behind)
		}
		r.flush()
		g.commit(t, errors.New("the disk is gone"))
		f := r.frame()
		c, ok := r.parse(f).(*amqp.ConnectionClose)
		if !ok || amqp.Code(c.ReplyCode) != amqp.InternalError || !strings.Contains(c.ReplyText, "the disk is gone") {
			t.Errorf("behind %T: %+v", behind, r.parse(f))
		}
		r.send(0, &amqp.ConnectionCloseOk{})
		r.flush()
	}
}

// A thousand pipelined declarations wait for a few commits, not for a thousand.
func TestPipelinedDeclarations(t *testing.T) {
	g, r := connectWithManualLog(t)
	const n = 1000
	for i := range n {
		r.send(1, &amqp.QueueDeclare{Queue: fmt.Sprint("q", i), Durable: true})
	}
	r.flush()
	answers, waits := make(chan string, n), 0
	go func() { // ends with the last answer, or the connection
		defer close(answers)
		for range n {
			m, err := r.tryMethod()
			if err != nil {
				return
			}
			if ok, is := m.(*amqp.QueueDeclareOk); is {
				answers <- ok.Queue
			}
		}
	}()
	for i := 0; i < n; {
		select {
		case <-g.waits:
			waits++
			g.commits <- nil
		case name, ok := <-answers:
			if !ok || name != fmt.Sprint("q", i) {
				t.Fatalf("answer %d is for %q", i, name)
			}
			i++
		}
	}
	if waits > n/10 {
		t.Errorf("%d declarations waited %d times", n, waits)
	}
}
