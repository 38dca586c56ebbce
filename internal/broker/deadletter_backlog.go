package broker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/limits/backpressure"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

const (
	narrowMax      = 8       // queues of a dead letter whose copies are not counted
	letterOverhead = 1024    // approximate bytes of a waiting dead letter, besides its message
	backlogMax     = 1 << 20 // bytes of waiting dead letters beyond which the publishers of their sources wait
)

// A letterBacklog bounds the copies of a vhost's dead letters, because a runner cannot wait for other queues. While
// system.CopiesMax copies are on their way, a dead letter for many queues waits here, once for all of them. The later
// letters of its source wait behind it. Any goroutine may use a letterBacklog.
type letterBacklog struct {
	copies  atomic.Int64 // that their queues have not answered
	waiting atomic.Int64 // len(letters)

	mu       sync.Mutex // guards the fields below
	letters  []*keptLetter
	bySource map[*queue.Queue]int
	memory   budget.Reservation
	full     backpressure.Signal
	sending  bool // a goroutine runs send
}

// A keptLetter is a dead letter with a message of its own.
type keptLetter struct {
	queue.Dropped
	settings queue.Settings
	vhost    *VHost
	source   *queue.Queue
}

func (v *VHost) keepLetter(q *queue.Queue, d *queue.Dropped) *keptLetter {
	l := &keptLetter{*d, *d.Settings, v, q}
	l.Message, l.Settings = d.Message.Clone(), &l.settings
	return l
}

func (l *keptLetter) footprint() int64 { return int64(l.Message.Footprint()) + letterOverhead }

// isWide reports whether a dead letter would go to more than narrowMax queues.
func (v *VHost) isWide(q *queue.Queue, d *queue.Dropped) bool {
	l, err := d.Letter(q.Config().Name, time.Now())
	if err != nil {
		return false
	}
	defer l.Message.Release(1)
	return len(destinations(v.Table(), d.Settings.DLX, l.Message, l.Key, l.Extra)) > narrowMax
}

func (b *letterBacklog) crowded() bool { return b.copies.Load() >= int64(system.CopiesMax) }

// keep keeps a dead letter of q if it has to wait, and reports whether it has. It sets d.Wait.
func (b *letterBacklog) keep(v *VHost, q *queue.Queue, d *queue.Dropped) bool {
	if b.waiting.Load() == 0 && !b.crowded() {
		return false
	}
	b.mu.Lock()
	behind := b.bySource[q] > 0
	d.Wait = b.full.Check(b.memory.Bytes(), backlogMax) // also for a narrow letter, which may die again
	b.mu.Unlock()
	if !behind && !v.isWide(q, d) {
		return false
	}
	l := v.keepLetter(q, d)
	v.broker.deadLetters.Add(1)
	b.mu.Lock()
	b.letters = append(b.letters, l)
	b.waiting.Add(1)
	container.Put(&b.bySource, q, b.bySource[q]+1)
	b.memory.Resize(b.memory.Bytes() + l.footprint())
	b.mu.Unlock()
	b.resume()
	return true
}

// Add implements queue.CopyCounter.
func (b *letterBacklog) Add(n int) {
	if is := int(b.copies.Add(int64(n))); is < system.CopiesMax && is-n >= system.CopiesMax {
		b.resume()
	}
}

// resume starts send, unless it runs or has nothing to do.
func (b *letterBacklog) resume() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.sending && len(b.letters) > 0 && !b.crowded() {
		b.sending = true
		go b.send() // ends when no letter waits, or too many copies are on their way
	}
}

// send passes letters on in order. A letter stays in the backlog meanwhile, so that no later letter overtakes it.
func (b *letterBacklog) send() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.letters) > 0 && !b.crowded() {
		l := b.letters[0]
		b.mu.Unlock()
		bytes := l.footprint()
		l.vhost.passOn(l.source, &l.Dropped)
		l.Message.Release(1)
		l.vhost.broker.deadLetters.Add(-1)
		b.mu.Lock()
		b.letters[0], b.letters = nil, b.letters[1:]
		b.waiting.Add(-1)
		b.bySource[l.source]--
		if b.bySource[l.source] == 0 {
			delete(b.bySource, l.source)
		}
		b.memory.Shrink(bytes)
		b.full.Relieve(b.memory.Bytes(), backlogMax)
	}
	b.sending = false
}
