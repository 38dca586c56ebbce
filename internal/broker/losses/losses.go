// Package losses passes a loss of messages on to the deduplicating exchanges in front of their queue. Such an exchange
// would otherwise take a lost message that is published again for a duplicate.
package losses

import (
	"time"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// Propagate makes the deduplicating exchanges forget their ids when a queue behind them has lost messages on
// this node. Otherwise these messages could not be published again. Propagate returns when stop is closed.
func Propagate(b *broker.Broker, stop <-chan struct{}) {
	for {
		var retry <-chan time.Time
		if !b.Incidents().Propagate(func(s integrity.Subject) bool { return propagate(b, s, stop) }) {
			retry = time.After(10 * time.Second)
		}
		select {
		case <-stop:
			return
		case <-retry:
		case <-b.Incidents().PropagationRequested():
		}
	}
}

// propagate purges s if s is a deduplicating exchange. Otherwise it passes the request on to the deduplicating
// exchanges that can route to s, so that a failure repeats only one purge. A file may have had any queue's messages.
func propagate(b *broker.Broker, s integrity.Subject, stop <-chan struct{}) (done bool) {
	var upstream []integrity.Subject
	for _, v := range b.VHosts() {
		t := v.Table()
		for x := range t.Exchanges() {
			switch one := (integrity.Subject{VHost: v.Name, Exchange: x.Name}); {
			case x.Type != exchange.DeduplicationType:
			case one == s:
				return purgeIDs(v, x, stop)
			case s.File != "", s.VHost == v.Name && reaches(t, x.Name, s, map[string]bool{}):
				upstream = append(upstream, one)
			}
		}
	}
	for _, one := range upstream {
		b.Incidents().RequestPropagation(one)
	}
	return true
}

// purgeIDs makes a deduplicating exchange forget its ids, and reports whether that is durable.
func purgeIDs(v *broker.VHost, x *exchange.Exchange, stop <-chan struct{}) (done bool) {
	v.Broker().Log().Warn("exchange forgets its deduplication ids: messages behind it are lost",
		"exchange", x.Name, "vhost", v.Name)
	return succeeds(stop, func() error {
		_, err := broker.QueueOf(x.SystemQueue()).Purge()
		return err
	})
}

// succeeds calls f, and reports whether f has succeeded before stop was closed.
func succeeds(stop <-chan struct{}, f func() error) bool {
	outcome := make(chan error, 1)
	go func() { outcome <- f() }() // ends with the leadership that f waits for
	select {
	case <-stop:
		return false
	case err := <-outcome:
		return err == nil
	}
}

// reaches reports whether bindings and alternate exchanges lead from an exchange to the queue or exchange s.
func reaches(t *exchange.Table, from string, s integrity.Subject, visited map[string]bool) bool {
	x, ok := t.Exchange(from)
	if !ok || visited[from] {
		return false
	}
	visited[from] = true
	through := func(next string) bool { return next != "" && (next == s.Exchange || reaches(t, next, s, visited)) }
	for b := range t.BindingsFrom(from) {
		if b.ToExchange {
			if through(b.Destination) {
				return true
			}
		} else if q, ok := t.Queue(b.Destination); ok {
			for part := range broker.QueueOf(q).Parts {
				if b.Destination == s.Queue || part.Config().Name == s.Queue {
					return true
				}
			}
		}
	}
	return through(x.Alternate())
}
