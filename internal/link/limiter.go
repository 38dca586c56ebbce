package link

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A limiter bounds the unsettled deliveries from another broker by their bytes, which a prefetch count cannot do. It
// charges each delivery before the client library reads it. Without room the connection is not read, and TCP holds the
// broker back. Replies wait behind the deliveries meanwhile: so whoever settles deliveries must not wait for a reply on
// that connection.
//
// The connection has one channel with deliveries, so the limiter can count their tags. Any goroutine may call its
// methods, and a nil limiter does nothing. For deliveries from this node see internal/protocol/amqp091/copies.go.
type limiter struct {
	link    *Link
	changed chan struct{} // capacity 1: bytes were released, or the limiter has ended

	mu       sync.Mutex // guards the fields below
	charges  []charge   // of the unsettled deliveries, in the order of their tags
	held     int64      // sum of charges
	reserved int64      // bytes charged ahead for the first delivery
	tag      uint64     // of the latest delivery
	ended    bool
}

type charge struct {
	tag   uint64
	bytes int64
}

const (
	headerFactor = 16               // bytes that a byte of a content header may take in the client library's tables
	reserveTime  = 30 * time.Second // after which a reservation ends, because the source has no message
	// The longest wait for room. Unread deliveries take memory at the source, and may hold up the user's other
	// consumers there. The source's consumer timeout would take them back later in any case.
	admitMax = 5 * time.Minute
)

var (
	errEnded  = errors.New("the consumer has ended")
	errNoRoom = errors.New("the link has had no memory for the next message for " + admitMax.String())
)

// cost returns the charge for a message whose content header and body have the given sizes, all in bytes.
func cost(header, body int64) int64 {
	return headerFactor*header + budget.CopyFactor*body + budget.CopyOverhead
}

// newLimiter returns a limiter as soon as l has room for a message.
//
// A broker may close a connection that is not read, and count that as a return. If that has happened to l while it had
// no message, the limiter reserves the room for the first one. Otherwise other links could take the room every time.
func newLimiter(ctx context.Context, l *Link) (*limiter, error) {
	for l.Budget.Room(0) <= 0 {
		l.reportNoRoom()
		pulse.Sleep(ctx.Done(), budget.LinkRetry)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
	lim := &limiter{link: l, changed: make(chan struct{}, 1), reserved: l.awaited.Swap(0)}
	if lim.reserved > 0 {
		l.Budget.Add(lim.reserved)
		time.AfterFunc(reserveTime, func() {
			lim.mu.Lock()
			defer lim.mu.Unlock()
			lim.unreserve()
		})
	}
	return lim, nil
}

func (l *Link) reportNoRoom() {
	l.Budget.Account.Report("links wait until other links have moved their messages", "link", l.LogName)
}

// unreserve ends the reservation. The caller holds mu.
func (lim *limiter) unreserve() {
	lim.link.Budget.Add(-lim.reserved)
	lim.reserved = 0
}

// admit charges the next delivery, and blocks until there is room for it. It returns errEnded after end, and
// errNoRoom after admitMax. Only the connection's reader calls it.
func (lim *limiter) admit(bytes int64) (waited bool, err error) {
	var since time.Time
	for {
		lim.mu.Lock()
		ended, empty := lim.ended, lim.held == 0
		admitted := !ended && (lim.reserved > 0 || lim.link.Budget.Room(lim.held) > 0)
		if admitted {
			lim.tag++
			lim.charges = append(lim.charges, charge{lim.tag, bytes})
			lim.held += bytes
			lim.link.Budget.Add(bytes)
			lim.unreserve()
			lim.link.awaited.Store(0)
		} else if empty && !ended {
			lim.link.awaited.Store(bytes)
		}
		lim.mu.Unlock()
		switch {
		case admitted:
			return waited, nil
		case ended:
			return waited, errEnded
		case !waited:
			waited, since = true, time.Now()
		case time.Since(since) >= admitMax:
			return waited, errNoRoom
		}
		if empty {
			lim.link.reportNoRoom()
		}
		select {
		case <-lim.changed:
		case <-time.After(budget.LinkRetry):
		}
	}
}

// latest stands for the tag of the latest delivery.
const latest = 0

// add increases the charge of an unsettled delivery, whether there is room or not. AMQP 1.0 does not tell the size of a
// message in advance.
func (lim *limiter) add(tag uint64, bytes int64) {
	if lim == nil {
		return
	}
	lim.mu.Lock()
	defer lim.mu.Unlock()
	if i, found := lim.find(cmp.Or(tag, lim.tag)); found {
		lim.charges[i].bytes += bytes
		lim.held += bytes
		lim.link.Budget.Add(bytes)
	}
}

// find returns the index of a tag in charges, as slices.BinarySearch does. The caller holds mu.
func (lim *limiter) find(tag uint64) (i int, found bool) {
	return slices.BinarySearchFunc(lim.charges, tag, func(c charge, tag uint64) int { return cmp.Compare(c.tag, tag) })
}

// settle releases the charge of a delivery. With multiple it releases those of all earlier deliveries too.
func (lim *limiter) settle(tag uint64, multiple bool) {
	if lim == nil {
		return
	}
	lim.mu.Lock()
	defer lim.mu.Unlock()
	first, found := lim.find(tag)
	end := first
	if found {
		end++
	}
	if multiple {
		first = 0
	}
	var bytes int64
	for _, c := range lim.charges[first:end] {
		bytes += c.bytes
	}
	lim.charges = slices.Delete(lim.charges, first, end)
	lim.held -= bytes
	lim.link.Budget.Add(-bytes)
	pulse.Signal(lim.changed)
}

// end admits no more deliveries. The connection skips them, so that replies get through.
func (lim *limiter) end() {
	if lim == nil {
		return
	}
	lim.mu.Lock()
	defer lim.mu.Unlock()
	lim.ended = true
	lim.unreserve()
	pulse.Signal(lim.changed)
}
