package system

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A checker is the engine of a protocol's system queue. It reports checks, and answers them when the test says so.
type checker struct {
	forwarder
	r       *txRig
	replies []queue.Reply
	answers bool // in the next batch
}

func (c *checker) Publish(_ int64, p *queue.Publication, _ *queue.Effects) {
	m := p.Message()
	if dedup.KeyOf(m).Kind != dedup.Check || string(m.RoutingKey()) != "to" ||
		string(amqp.Headers(m.Header).Text(amqp.TransactionHeader, nil)) == "" {
		c.r.Hear("malformed")
	}
	c.r.Hear(strings.TrimRight(string(m.AppendBody(nil)), "."), "@", dedup.OwnerOf(m))
	c.replies = append(c.replies, p.Reply())
}

func (c *checker) EndBatch(_ int64, out *queue.Effects) {
	if c.answers {
		c.Drop(out)
	}
}

func (c *checker) Drop(out *queue.Effects) {
	for _, r := range c.replies {
		out.Confirm(r, 1, true)
	}
	c.replies, c.answers = nil, false
}

func (*checker) Recover()                                      {}
func (*checker) Committed(int64, uint64, bool, *queue.Effects) {}
func (*checker) Lost(int64, uint64, uint64)                    {}
func (*checker) Deadline() int64                               { return 0 }
func (*checker) Stats(*queue.Stats)                            {}
func (*checker) StepDown(int64, *queue.Proxy, *queue.Effects)  {}

func (r *txRig) doChecker(verb string) {
	if verb == "checker" {
		engine := func(h queue.Host) queue.Engine { return &checker{forwarder: newForwarder(h), r: r} }
		r.checker = queuetest.SystemProxy(engine, queue.Config{}, r)
		r.checker.Lead(queue.Storage{})
		return
	}
	c := r.checker.Engine().(*checker)
	c.host.Post(func(int64) { c.answers = true }, nil)
}

func TestChecksWithTheWholeMessage(t *testing.T) {
	for name, script := range map[string]string{
		"they repeat beyond x-check-limit, and reply_to gets none": `
			checker prep:W1 prep:W2 sync > +W1 +W2 | wait:1000 > | wait:1 answer-checks > W1@ann |
			wait:999 > | wait:1 answer-checks > W1@ann | wait:1999 > | wait:1 answer-checks > W1@ann |
			wait:4000 answer-checks sync answer > W1@ann | commit:W sync sync-queue wait:60000 get > +commit W1 W2`,
		"they go on after a restart, although one is unanswered": `
			checker prep:W1 sync wait:1001 > +W1 W1@ann | restart wait:1 > W1@ann`,
		"a missing queue gets them when it exists": `
			prep:W1 sync wait:1001 checker > +W1 | wait:1000 > W1@ann`,
		"one that waits is dropped at the decision": `
			checker prep:W1 sync wait:1001 > +W1 W1@ann | wait:5000 rollback:W sync answer-checks > +rollback`,
		"they end at the timeout": `
			checker prep:W1 sync wait:259200000 sync > +W1 W1@ann gave-up:W undecided:W1 | answer-checks >`,
	} {
		t.Run(name, func(t *testing.T) { runTxScript(t, script) })
	}
}

func TestCommittedMessageNamesNoCheckQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		r.Play("prep:W1 commit:W sync sync-queue > +W1 +commit", r.do)
		r.Drain(r.To, &txSession{r: r})
		r.Play("> W1", r.do)
	})
}

// Only the checks of one read are in flight, and each transaction gets its turn although earlier ones are due again.
func TestChecksInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		r.do("checker")
		body := "W" + strings.Repeat(".", 400<<10)
		for i := range 3 {
			m := NewPrepared(r.prepared(body), fmt.Sprint(i))
			r.Queue.Submit([]queue.Event{queue.Publish(m, nil, 0)})
			m.Release(1)
		}
		r.Play(`sync wait:60000 > W@0 | answer-checks > W@1 | answer-checks > W@2 | answer-checks > W@0`, r.do)
	})
}
