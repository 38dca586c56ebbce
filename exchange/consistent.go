package exchange

import (
	"math"
	"strconv"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
)

const (
	hashHeaderArg   = "hash-header"
	hashPropertyArg = "hash-property"

	hashCorrelationID = "correlation_id"
	hashMessageID     = "message_id"
	hashTimestamp     = "timestamp"
)

// A consistentMatcher implements x-consistent-hash. Messages with the same routing key, or the same value of a header
// or property, go to the same destination. Destinations get messages in proportion to their weights, which are the
// binding keys; the weights of several bindings to one destination add up. A new destination takes its share
// from the other destinations, and the share of a removed destination goes back to them. No other messages change their
// destination.
//
// The algorithm is weighted rendezvous hashing: each destination draws a number from the message's hash and its own
// hash, and the best weighted draw wins. A ring of points is faster for hundreds of destinations, but it distributes
// small weights unevenly, and large weights need a large array.
type consistentMatcher struct {
	list     pickList // with weights in place of numbers of bindings
	equal    bool     // all weights are equal
	header   string   // header to hash in place of the routing key, if not ""
	property string
}

// checkHashArgs refuses the arguments that RabbitMQ's plugin refuses at the declaration, and the arguments that make
// the plugin fail later.
func checkHashArgs(t *Table, s *Spec) error {
	if _, err := t.stringArg(s, hashHeaderArg); err != nil {
		return err
	}
	property, err := t.stringArg(s, hashPropertyArg)
	if err != nil {
		return err
	}
	_, hasHeader := s.Args.Lookup(hashHeaderArg)
	_, hasProperty := s.Args.Lookup(hashPropertyArg)
	if hasHeader && hasProperty {
		return amqp.Errorf(amqp.PreconditionFailed, "hash-header and hash-property are mutually exclusive")
	}
	if !hasProperty {
		return nil
	}
	switch property {
	case hashCorrelationID, hashMessageID, hashTimestamp:
		return nil
	}
	return amqp.Errorf(amqp.PreconditionFailed, "Unsupported property: %s", property)
}

// checkWeight requires a binding key that is a number from 1 to 2^31-1. RabbitMQ sets no upper limit, but keeps one
// list entry for each unit of weight.
func checkWeight(b *Binding) error {
	n, err := weight(b)
	switch {
	case err != nil:
		return amqp.Errorf(amqp.PreconditionFailed, "The binding key must be an integer: %s", term.Erlang(b.Key))
	case n < 1:
		return amqp.Errorf(amqp.PreconditionFailed, "The binding key must be greater than 0")
	}
	return nil
}

func weight(b *Binding) (int64, error) { return strconv.ParseInt(b.Key, 10, 32) }

func newConsistentMatcher(s *Spec) matcher {
	return consistentMatcher{equal: true, header: s.Args.Text(hashHeaderArg), property: s.Args.Text(hashPropertyArg)}
}

func (c consistentMatcher) with(list bindOps, n int64) matcher {
	c.list = c.list.with(list, func(b *Binding) int64 {
		w, err := weight(b)
		if err != nil {
			panic("exchange: a binding has no weight: " + err.Error())
		}
		return n * w
	})
	c.equal = true
	for i := range c.list {
		c.equal = c.equal && c.list[i].bindings == c.list[0].bindings
	}
	return c
}

func (c consistentMatcher) match(r *Router, _ *Exchange, m *Msg) bool {
	if len(c.list) == 0 {
		return c.list.sendAll(r)
	}
	hash := c.hash(r, m)
	best, bestDraw, bestScore := 0, uint64(0), math.Inf(1)
	for i := range c.list {
		p := &c.list[i]
		draw := mix(hash^p.hash) >> 11 // 53 bits, which a float64 holds exactly
		if c.equal {
			if draw >= bestDraw {
				best, bestDraw = i, draw
			}
			continue
		}
		// For a uniform u in (0, 1], -ln(u) is exponentially distributed. Divided by a destination's weight, it is the
		// smallest of all with a probability proportional to that weight.
		score := -math.Log(float64(draw+1)/(1<<53)) / float64(p.bindings)
		if score <= bestScore {
			best, bestScore = i, score
		}
	}
	r.send(&c.list[best].destination)
	return true
}

// hash returns the hash of the routing key, header or property that the exchange uses. Messages without that header or
// property all have the same hash.
func (c *consistentMatcher) hash(r *Router, m *Msg) uint64 {
	switch {
	case c.header != "":
		if hash, ok := r.headers.hash(m.Headers, c.header); ok {
			return hash
		}
		return stableSeed
	case c.property == hashCorrelationID:
		return stableHash(stableSeed, m.CorrelationID)
	case c.property == hashMessageID:
		return stableHash(stableSeed, m.MessageID)
	case c.property == hashTimestamp:
		if !m.HasTimestamp {
			return stableSeed
		}
		return mix(stableSeed ^ mix(m.Timestamp))
	}
	return stableHash(stableSeed, m.Key)
}

// stableSeed is the initial value for stableHash.
const stableSeed = 0xcbf29ce484222325

// stableHash continues a hash with s: FNV-1a, with mix to spread it. Unlike hashOf it is the same in every process, so
// that all nodes pick the same destination, also after a restart.
func stableHash[T string | []byte](hash uint64, s T) uint64 {
	for i := range len(s) {
		hash = (hash ^ uint64(s[i])) * 0x100000001b3
	}
	return mix(hash)
}

// mix makes each bit of the result depend on every bit of h. It is the finalizer of splitmix64.
func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}
