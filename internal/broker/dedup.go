package broker

import (
	"cmp"
	"math/rand/v2"
	"strconv"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/queue"
)

// cacheSizeElse is the number of ids that a queue with x-cache-ttl remembers, unless it has x-cache-size too.
const cacheSizeElse = 1_000_000

// deduplication returns the rule for the ids of a queue's messages. Without a size and a time an id counts while its
// message is in the queue, as with the plugin rabbitmq-message-deduplication.
//
// As there, a policy overrides the argument, and its x-cache-size and x-cache-ttl are for exchanges only.
func deduplication(args amqp.Table, rules map[string]any) queue.Deduplication {
	on, ok := rules[deduplicationArg]
	if !ok {
		on, _ = args.Lookup(deduplicationArg)
	}
	if on != true && on != "true" {
		return queue.Deduplication{}
	}
	size, ttl := exchange.CacheArgs(args)
	if size == 0 && ttl == 0 {
		return queue.Deduplication{Queued: true}
	}
	return cacheRule(cmp.Or(size, cacheSizeElse), ttl)
}

const deduplicationArg = "x-message-deduplication"

// checkSwitch accepts a boolean, also as a string: the plugin takes any type, and a string is the default of the
// management UI's forms.
func checkSwitch(v any, args amqp.Table) string {
	if v == "true" || v == "false" {
		return ""
	}
	return checkBool(v, args)
}

// orDigits extends the check of a number to strings of digits, which the plugin takes too.
func orDigits(check func(any, amqp.Table) string) func(any, amqp.Table) string {
	return func(v any, args amqp.Table) string {
		if s, ok := v.(string); ok {
			if n, err := strconv.ParseUint(s, 10, 63); err == nil {
				v = int64(n)
			}
		}
		return check(v, args)
	}
}

func cacheRule(size, ttl int64) queue.Deduplication {
	return queue.Deduplication{Size: int(min(size, queue.WindowMax)), TTL: ttl}
}

// checkSequence returns an error unless the headers of a message with a sequence number identify it.
func checkSequence(headers amqp.RawTable) error {
	if _, ok := headers.Count(amqp.SequenceHeader); !ok {
		return amqp.Errorf(amqp.PreconditionFailed, "invalid header '%s': expected a whole number of at least 0",
			amqp.SequenceHeader)
	}
	var scratch [amqp.TextMax]byte
	if len(headers.Text(amqp.ProducerHeader, scratch[:0])) == 0 {
		return amqp.Errorf(amqp.PreconditionFailed, "header '%s' needs a text or number in '%s'",
			amqp.SequenceHeader, amqp.ProducerHeader)
	}
	return nil
}

// gateOwner is the owner of the queue of an x-message-deduplication exchange.
type gateOwner struct{ heldOwner }

// task returns the task of that queue. number is the queue's; 0 if it exists on this node only, and not for long.
func (o gateOwner) task(s *exchange.Spec, number uint64) queue.Task {
	var obeyed *rules // owned by the queue's runner, like rule
	var rule queue.Deduplication
	current := func() queue.Deduplication {
		if r := o.vhost.rules.Load(); r != obeyed {
			keys := r.effective(o.exchange, policy.Exchange).Definition
			size, _ := keys["x-cache-size"].(int64)
			ttl, _ := keys["x-cache-ttl"].(int64)
			ownSize, ownTTL := exchange.CacheArgs(s.Args)
			obeyed, rule = r, cacheRule(cmp.Or(size, ownSize), cmp.Or(ttl, ownTTL))
		}
		return rule
	}
	return queue.Deduplicate(o, current, cmp.Or(number, 1<<62|rand.Uint64()>>2))
}

// Route implements queue.RelayOwner. Further such exchanges on the message's way do not check it again: in a cycle it
// would wait for itself.
func (o gateOwner) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	msg := relayed(m)
	return o.route(o.exchange, m, &msg, list)
}

// Deduplicated returns how many ids an x-message-deduplication exchange remembers on this node, and how many duplicates
// it has dropped there. The numbers of all nodes add up. ok is false for exchanges of other types.
func (v *VHost) Deduplicated(name string) (ids int, duplicates uint64, ok bool) {
	x, _ := v.Table().Exchange(name)
	if x == nil || x.Type != exchange.DeduplicationType {
		return 0, 0, false
	}
	st := heldBy(x).Look()
	return st.IDs, st.Counters.Duplicates, true
}
