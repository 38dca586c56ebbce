package exchange

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

const (
	historyLengthArg     = "x-recent-history-length"
	historyNoStore       = "x-recent-history-no-store"
	defaultHistoryLength = 20 // default of RabbitMQ's plugin
)

// A historyMatcher implements x-recent-history: a fanout whose last messages also go to destinations that are bound
// later. The matcher adds the exchange to Router.History; the caller stores the messages.
type historyMatcher struct {
	fanoutMatcher
	length int
}

func checkHistoryArgs(_ *Table, s *Spec) error {
	v, ok := s.Args.Lookup(historyLengthArg)
	if n, isInt := amqp.Int(v); ok && (!isInt || n <= 0) {
		return amqp.Errorf(amqp.PreconditionFailed, "Invalid argument %s, '%s' must be a positive integer",
			term.Erlang(v), historyLengthArg)
	}
	return nil
}

func newHistoryMatcher(s *Spec) matcher {
	length := int64(defaultHistoryLength)
	if v, ok := s.Args.Lookup(historyLengthArg); ok {
		length, _ = amqp.Int(v)
	}
	return historyMatcher{length: int(length)}
}

func (h historyMatcher) with(list bindOps, n int64) matcher {
	h.all = h.all.with(list, n)
	return h
}

func (h historyMatcher) match(r *Router, x *Exchange, m *Msg) bool {
	if kind, v, ok := m.Headers.Lookup(historyNoStore); !ok || kind != 't' || v[0] == 0 {
		r.History = append(r.History, x)
	}
	return h.fanoutMatcher.match(r, x, m)
}
