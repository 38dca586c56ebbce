// Package perf is a load generator for AMQP 0-9-1 brokers, for `mqctl perf` and `make bench` (internal/test/bench). The
// generator uses only the protocol, and so measures Warren and other brokers in the same way.
//
// The generator must cost much less than the broker, or it would measure itself. Therefore publishes are encoded before
// the run: a producer only writes a short prefix into each body of a batch, and sends the batch with one write. A
// consumer reads into a large buffer and parses the frames in place. Neither allocates during the run, and the only
// synchronisation is an atomic add for each batch or read.
//
// A body begins with the number of its producer, its own number, and the time of the write. Consumers record the
// numbers in bitmaps. So Run can verify that each message arrived exactly once in each queue that it was routed to, and
// in no other.
//
// Every connection has its own goroutine; a producer has a second goroutine, which reads the confirms. Run starts these
// goroutines and returns after they have ended.
//
// RunStream is a simpler generator for the stream protocol, whose readers look only at the headers of chunks. RunRelay
// and RunJetStream send the load of Run to the programs that the bench uses as yardsticks.
package perf

import (
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// An Endpoint is a broker's address and the login.
type Endpoint struct {
	Addrs    []string // host:port; connections are distributed over them
	User     string   // default "guest"
	Password string   // default "guest"
	Vhost    string   // default "/"

	TLS *tls.Config // nil: plain TCP

	heartbeat time.Duration // negotiated timeout; 0: none. The owner of the connection sends the heartbeats
}

// A Config describes one run. Zero values are replaced by the defaults in the comments.
type Config struct {
	Endpoint

	Producers int // number of publishing connections; 0 with Messages set: consume existing messages
	Consumers int // number of consuming connections; 0: fill the queues
	Queues    int // default 1

	Queue       string     // prefix of the queues' names, followed by -0, -1, ...; default "perf"
	Durable     bool       // queues and exchange survive a restart of the broker
	Arguments   amqp.Table // of the queues
	Keep        bool       // do not delete queues and exchange at the end
	UseExisting bool       // use existing queues, without declaring or deleting any
	Persistent  bool       // delivery-mode 2

	// Exchange is the type of an exchange that is declared for the run. With "" messages go through the default
	// exchange, and producer i publishes to the queues i, i+Producers, ... in turn.
	Exchange          string
	ExchangeArguments amqp.Table
	Bindings          []Binding // default: each queue, with its name as the key
	Keys              []string  // routing keys that each producer uses in turn; default: its queues' names
	// Subscribe makes the queues subscriptions of one stream, which is bound in their place. Exchange must be a fanout.
	Subscribe bool
	Selector  string // of the consumers; it must select all messages
	// OneChannel gives each consumer one channel for all its queues, instead of a channel for each queue. The run then
	// verifies that each message arrived once, but not in which queue. Exchange must be "".
	OneChannel bool

	Headers amqp.Table // of all messages
	// Counter is the name of a further header, with the message's number as a 64-bit integer. If Period is not 0, the
	// header has the number modulo Period.
	Counter string
	Period  uint64
	// CounterValue, if set, returns the header's value instead. Each producer calls it just before a message's write.
	CounterValue func() int64

	BodySize int // bytes; at least 8 to verify deliveries, 16 to measure latency

	Window   int // unconfirmed publishes per producer; 0: no confirms
	AckEvery int // deliveries per basic.ack; 0: automatic acknowledgement
	Prefetch int // per consumer and queue; 0: no limit
	Lag      int // undelivered messages at which producers wait; 0: no limit

	// Offsets are the offsets at which the consumers of streams begin, one for each consumer; default: the first
	// message. Queues are streams if Arguments says so. Without producers, Messages is the number of deliveries to all
	// consumers.
	Offsets []int64

	Rate     float64       // messages per second, all producers together, who take turns; 0: no limit
	Messages int64         // all producers together; 0: the run ends by Duration
	Duration time.Duration // of the measurement; default 5 s if Messages is 0
	Warmup   time.Duration // before the measurement; ignored if Messages is set

	// IdleTimeout is the time without any progress after which a run is aborted; default 20 s.
	IdleTimeout time.Duration

	Tick  func(*Tick)   // called at intervals during the run, one call at a time; may be nil
	Every time.Duration // interval; default 1 s

	PIDs []int // the broker's processes on this machine, whose CPU time is measured
}

// A Binding routes messages to one of the queues.
type Binding struct {
	Queue int // number of the queue
	Key   string
}

// Limits of the numbers in bodies, and of the memory for bookkeeping.
const (
	maxProducers = 1 << 12
	maxQueues    = 1 << 12 // with a channel each
	maxSeq       = 1 << 36
)

func (e Endpoint) withDefaults() Endpoint {
	if e.User == "" {
		e.User = "guest"
	}
	if e.Password == "" {
		e.Password = "guest"
	}
	if e.Vhost == "" {
		e.Vhost = "/"
	}
	return e
}

func (c Config) withDefaults() Config {
	c.Endpoint = c.Endpoint.withDefaults()
	if c.Queues == 0 {
		c.Queues = 1
	}
	if c.Queue == "" {
		c.Queue = "perf"
	}
	if c.Messages == 0 && c.Duration == 0 {
		c.Duration = 5 * time.Second
	}
	if c.Every < 2*copyTime {
		c.Every = time.Second
	}
	if c.IdleTimeout == 0 {
		c.IdleTimeout = 20 * time.Second
	}
	if c.Messages > 0 {
		c.Warmup = 0
	}
	return c
}

// check validates a configuration after defaults were applied.
func (c *Config) check() error {
	switch {
	case len(c.Addrs) == 0:
		return errors.New("perf: no address")
	case c.Producers < 0 || c.Producers > maxProducers:
		return fmt.Errorf("perf: %d producers, 0 to %d are possible", c.Producers, maxProducers)
	case c.Consumers < 0 || c.Queues < 1 || c.Queues > maxQueues && !c.OneChannel:
		return fmt.Errorf("perf: %d consumers on %d queues", c.Consumers, c.Queues)
	case c.Producers == 0 && c.Consumers == 0:
		return errors.New("perf: neither producers nor consumers")
	case c.Producers == 0 && c.Messages == 0:
		return errors.New("perf: without producers the number of messages is needed")
	case c.BodySize < 0 || c.Window < 0 || c.AckEvery < 0 || c.Lag < 0 || c.Rate < 0 || c.Messages < 0:
		return errors.New("perf: a negative size, count or rate")
	case c.Prefetch < 0 || c.Prefetch > 65535:
		return fmt.Errorf("perf: prefetch %d does not fit a short", c.Prefetch)
	case c.Prefetch > 0 && c.AckEvery > c.Prefetch:
		return fmt.Errorf("perf: an ack each %d deliveries never comes with a prefetch of %d", c.AckEvery, c.Prefetch)
	case c.Consumers > 0 && c.Lag > 0 && c.AckEvery > c.Lag:
		return fmt.Errorf("perf: an ack each %d deliveries with a lag of %d", c.AckEvery, c.Lag)
	case c.streams() && c.Consumers > 0 && (c.Prefetch == 0 || c.AckEvery == 0):
		return errors.New("perf: consumers of streams need a prefetch and acks")
	case c.streams() && c.Producers > 0 && c.Consumers > c.Queues:
		return errors.New("perf: while producers run, a stream can have only one consumer")
	case c.OneChannel && c.Exchange != "":
		return errors.New("perf: one channel for all queues needs the default exchange")
	case c.Offsets != nil && len(c.Offsets) != c.Consumers:
		return fmt.Errorf("perf: %d offsets for %d consumers", len(c.Offsets), c.Consumers)
	}
	for _, b := range c.Bindings {
		if b.Queue < 0 || b.Queue >= c.Queues {
			return fmt.Errorf("perf: binding %q names queue %d of %d", b.Key, b.Queue, c.Queues)
		}
	}
	return nil
}

// streams reports whether the queues are streams.
func (c *Config) streams() bool {
	typ, _ := c.Arguments.Lookup("x-queue-type")
	return typ == "stream"
}

// consumerArguments returns the arguments of consumer id.
func (c *Config) consumerArguments(id int) amqp.Table {
	switch {
	case c.Selector != "":
		return amqp.Table{{Name: "x-selector", Value: c.Selector}}
	case !c.streams():
		return nil
	case c.Offsets == nil:
		return amqp.Table{{Name: "x-stream-offset", Value: "first"}}
	}
	return amqp.Table{{Name: "x-stream-offset", Value: c.Offsets[id]}}
}

// queueName returns the name of queue i.
func (c *Config) queueName(i int) string { return fmt.Sprintf("%s-%d", c.Queue, i) }

// streamName returns the name of the stream, with Subscribe.
func (c *Config) streamName() string { return c.Queue + "-stream" }

// exchangeName returns the exchange's name in publishes.
func (c *Config) exchangeName() string {
	if c.Exchange == "" {
		return ""
	}
	return c.Queue + "-" + c.Exchange
}
