package queue

import (
	"strings"
	"testing"
	"testing/synctest"
)

// A slowListing is a log whose listing of the priorities ends only when release is closed.
type slowListing struct {
	listedLog
	release chan struct{}
}

func (l slowListing) Priorities(yield func(seq uint64, priority uint8, bytes int64)) {
	l.listedLog.Priorities(yield)
	<-l.release
}

// The queue goes on while its log is listed. The listing lacks the messages that arrive meanwhile, and the declaration
// may change again.
func TestPublishesWhileSorting(t *testing.T) {
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		log := slowListing{listedLog{newFakeLog(t)}, make(chan struct{})}
		log.Eager, log.Prompt = true, true
		cfg := Config{Name: "q", Durable: true}
		q := New(cfg, NoSettings(), nobody{}, 0, Storage{Cache: &Cache{Limit: 1}, Open: func() Log { return log }})
		defer q.Delete(false, false)
		publish := func(bodies ...string) {
			for _, body := range bodies {
				m := messageSpec{body: body, priority: body[0] - '0', persistent: true}.message()
				q.Submit([]Event{Publish(m, nil, 0)})
				m.Release(1)
			}
		}
		publish("0a", "2a", "1a")
		for _, cfg.MaxPriority = range []uint8{1, 2} {
			q.Reconfigure(cfg, NoSettings())
			synctest.Wait()
		}
		publish("1b", "0b", "2b")
		if st, _ := q.Stats(); !st.Sorting || st.Ready != 6 {
			t.Errorf("while the log is listed: %+v", st)
		}
		close(log.release)
		synctest.Wait()
		var got bodyCollector
		for more := true; more; {
			more, _ = q.Get(&got, true)
		}
		if order := strings.Join(got.bodies, " "); order != "2a 2b 1a 1b 0a 0b" {
			t.Errorf("the order is %s", order)
		}
	})
}

type bodyCollector struct {
	reservationHolder
	bodies []string
}

func (c *bodyCollector) Got(d Delivery, _ bool, _ int) {
	c.bodies = append(c.bodies, string(d.Message.Body))
}
