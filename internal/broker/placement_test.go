package broker

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/mirror"
)

// A heldLog is a Cluster whose proposals wait while the test holds them.
type heldLog struct {
	log     memoryLog
	held    chan struct{} // nil: nothing waits
	waiting atomic.Int32
}

func (*heldLog) Self() mirror.NodeID { return 0 }
func (*heldLog) Ready() error        { return nil }

func (l *heldLog) Propose(ops ...[]byte) ([]any, error) {
	if l.held != nil {
		l.waiting.Add(1)
		<-l.held
	}
	return l.log.Propose(ops...)
}

// When many connections end at once, their logged exclusive queues are deleted a few at a time, and none is forgotten.
func TestAbandonInTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := new(heldLog)
		b := New(Options{Log: slog.New(slog.DiscardHandler), Cluster: l})
		defer b.Stop()
		l.log.b = b
		v, err := b.AddVHost("/")
		must(t, err)
		var queues []*Queue
		for i := range 3 * maxAbandoning {
			name := fmt.Sprint("q", i)
			q, _, err := v.DeclareQueue(QueueSpec{Name: name, Exclusive: true}, &connected{name: name}, nil)
			must(t, err)
			queues = append(queues, q)
		}
		l.held = make(chan struct{})
		var returned atomic.Int32
		for _, q := range queues {
			go func() { // ends when the log is released
				b.Abandon([]*Queue{q}, true)
				returned.Add(1)
			}()
		}
		synctest.Wait()
		if n := l.waiting.Load(); n != maxAbandoning || returned.Load() != 0 {
			t.Errorf("%d deletions are under way, and %d calls have returned", n, returned.Load())
		}
		close(l.held)
		synctest.Wait()
		if n := v.Table().QueueCount(); n != 0 {
			t.Errorf("%d queues are left", n)
		}
	})
}

// A deletion in the background may come after the client has returned, or after the vhost of another queue is deleted.
func TestLateAbandon(t *testing.T) {
	l := new(heldLog)
	b := New(Options{Log: slog.New(slog.DiscardHandler), Cluster: l})
	defer b.Stop()
	l.log.b = b
	declare := func(v *VHost, name string) *Queue {
		q, _, err := v.DeclareQueue(QueueSpec{Name: name, Exclusive: true}, &connected{name: name}, nil)
		must(t, err)
		return q
	}
	v, err := b.AddVHost("/")
	must(t, err)
	gone, err := b.AddVHost("gone")
	must(t, err)
	orphan, replaced, left := declare(gone, "q"), declare(v, "q"), declare(v, "left")
	_, err = b.DeleteVHost("gone")
	must(t, err)
	must(t, b.removeAll([]*Queue{replaced}))
	successor := declare(v, "q")

	must(t, b.removeAll([]*Queue{orphan, replaced, left}))
	if !v.Has(successor) || v.Has(left) {
		t.Errorf("the successor exists: %v; the last queue exists: %v", v.Has(successor), v.Has(left))
	}
}
