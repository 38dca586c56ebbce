package amqp1

import (
	"time"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol/jms"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/selector"
)

// A link with the distribution mode copy shows the ready messages of a queue, and takes none. The messages are read on
// a goroutine, for one link of a connection at a time. So a connection has one batch in memory, however many links
// browse. Spec: 3.5.7.

// A browser is the state of such a link. The reader owns it.
type browser struct {
	*jms.Browser
	queue  *broker.Queue
	listed bool // the link is in a list of browsers, or is being read for
}

// browsers are the browsing links of a connection that have credit.
type browsers struct {
	open    int     // all browsing links
	ready   []*link // wait for their turn
	resting []*link // are at the end of their queue, or wait for room
	reading bool
}

const (
	browsersMax = 64                     // on one connection
	browseBatch = 256                    // messages
	browseRest  = 100 * time.Millisecond // for browsers.resting
)

// openBrowser makes the link a browser of the queue called name. sel may be nil.
func (l *link) openBrowser(name string, sel *selector.Selector) error {
	c := l.session.conn
	q, err := c.Access().ReadableQueue(name)
	if err != nil {
		return err
	}
	if c.browsers == nil {
		c.browsers = new(browsers)
	}
	if c.browsers.open == browsersMax {
		return faultf(limitExceeded, "a connection can browse on at most %d links", browsersMax)
	}
	l.bytes += int64(exchange.SelectorFootprint(selectorArguments(sel)))
	if !c.HasMemory(l.bytes, "a link of AMQP 1.0 is refused") {
		return errNoMemory("link")
	}
	c.browsers.open++
	l.out.source = fromBrowser
	l.out.browser = &browser{Browser: jms.NewBrowser(q, sel, c.Access().Pacer()), queue: q}
	return nil
}

// serveBrowser is link.serve for a browser. atEnd means that a read since the last flow has reached the end.
func (l *link) serveBrowser(atEnd bool) {
	o, c := l.out, l.session.conn
	l.sendPending()
	c.Out.Lock()
	hasCredit := o.credit.Left() > 0
	c.Out.Unlock()
	if !o.drain || !hasCredit || atEnd {
		hasCredit = hasCredit && !o.drain
		l.answer(len(o.pending))
	}
	switch {
	case !hasCredit || o.browser.listed:
	case atEnd:
		c.restBrowser(l)
	default:
		o.browser.listed, c.browsers.ready = true, append(c.browsers.ready, l)
	}
	c.browseNext()
}

// restBrowser gives a link its next turn after browseRest.
func (c *conn) restBrowser(l *link) {
	all := c.browsers
	l.out.browser.listed, all.resting = true, append(all.resting, l)
	if len(all.resting) > 1 {
		return
	}
	time.AfterFunc(browseRest, func() {
		c.Interrupt(func() {
			all.ready, all.resting = append(all.ready, all.resting...), nil
			c.browseNext()
		})
	})
}

// browseNext starts the read for the next link, unless a read is running.
func (c *conn) browseNext() {
	for all := c.browsers; !all.reading && len(all.ready) > 0; {
		l := all.ready[0]
		all.ready[0], all.ready = nil, all.ready[1:]
		l.out.browser.listed = false
		if l.detached {
			continue
		}
		c.Out.Lock()
		n := int(min(l.out.credit.Left(), browseBatch))
		hasRoom := l.session.Window() > 0 && c.Out.Size() < c.Out.Limit() && !c.OverBudget()
		c.Out.Unlock()
		// No review of permissions knows a browser, so each read is checked.
		switch err := c.Access().MayBrowse(l.out.browser.queue); {
		case err != nil:
			l.fail(err)
		case n > 0 && !hasRoom:
			c.restBrowser(l)
		case n > 0:
			all.reading, l.out.browser.listed = true, true
			go l.readBatch(c.Access(), n, l.out.number) // ends when the rates and the queue have answered
		}
	}
}

// readBatch reads at most n messages within the rates, and hands them to the reader. number is request.number at its
// start.
func (l *link) readBatch(access broker.Access, n int, number uint32) {
	o, c := l.out, l.session.conn
	var found []queue.Found
	var done bool
	var err error
	if !access.PaceGet(c.ShuttingDown(), c.isGone, o.browser.queue, func(most int) int {
		found, done, err = o.browser.Next(max(min(n, most), 1), 4*transport.RoomStep)
		return len(found)
	}) {
		return
	}
	messages := make([][]byte, len(found))
	for i, f := range found {
		h := amqp10.History{Redelivered: f.Redelivered, Failures: f.Failures}
		messages[i] = amqp10.AppendDelivery(make([]byte, 0, f.Message.Footprint()+128), f.Message, h, o.receiver)
	}
	queue.ReleaseFound(found)
	c.Interrupt(func() {
		c.browsers.reading, o.browser.listed = false, false
		if err != nil {
			l.fail(err)
		}
		if l.detached {
			c.browseNext()
			return
		}
		for _, m := range messages {
			l.enqueue(m)
		}
		l.serveBrowser(done && number == o.number)
	})
}
