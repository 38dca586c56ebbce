package args

import (
	"cmp"

	"github.com/warrenmq/warren/queue"
)

// Arguments of queue.declare for deduplication. The first argument comes from the plugin
// rabbitmq-message-deduplication, and the other two are Warren's own.
const (
	deduplicationArg = "x-message-deduplication"
	WindowSize       = "x-deduplication-window-size" // ids
	WindowTTL        = "x-deduplication-window-ttl"  // milliseconds
)

// defaultWindowSize is the maximum number of ids in a queue's window if WindowSize is not set.
const defaultWindowSize = 1_000_000

// Deduplication returns the rule for the ids of a queue's messages. Without a window an id is remembered while its
// message is in the queue, as with the plugin. Also as with the plugin, a policy overrides the argument, and
// x-cache-size and x-cache-ttl are for exchanges only.
func (r Resolved) Deduplication() queue.Deduplication {
	args := r.cfg.Args
	size, _ := intArg(args, WindowSize)
	ttl, _ := intArg(args, WindowTTL)
	hasWindow := size > 0 || ttl > 0
	on, given := r.policy[deduplicationArg]
	if !given {
		on, given = args.Lookup(deduplicationArg)
	}
	if !given {
		on = hasWindow
	}
	switch {
	case on != true && on != "true":
		return queue.Deduplication{}
	case !hasWindow:
		return queue.Deduplication{Queued: true}
	}
	rule := Window(cmp.Or(max(size, 0), defaultWindowSize), max(ttl, 0))
	rule.Keeps = size <= 0 // only a time was asked for, which a flood of other ids must not shorten
	return rule
}

// Window returns the rule for a window of at most size ids, which expire after ttl milliseconds; 0: never.
func Window(size, ttl int64) queue.Deduplication {
	return queue.Deduplication{Size: int(min(size, queue.WindowMax)), TTL: ttl}
}
