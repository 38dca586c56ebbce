package args

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// Partitions is the argument with the number of a queue's partitions.
const Partitions = "x-partitions"

// PartitionsMax is the most partitions of a queue. A consumer joins each partition, and basic.get asks each partition.
const PartitionsMax = 64

// PartitionCount returns the value of x-partitions, which CheckPartitions has accepted; 0 without the argument.
func PartitionCount(args amqp.Table) int {
	n, _ := intArg(args, Partitions)
	return int(n)
}

// CheckPartitions validates x-partitions for a new queue. Check leaves the argument out, because stored definitions may
// have any value: earlier versions ignored the argument.
func CheckPartitions(cfg *queue.Config) error {
	v, has := cfg.Args.Lookup(Partitions)
	if !has {
		return nil
	}
	reason := ""
	_, subscribes := Stream(cfg.Args)
	switch n, ok := amqp.Int(v); {
	case !ok || n < 1 || n > PartitionsMax:
		reason = fmt.Sprintf("expected an integer from 1 to %d", PartitionsMax)
	case cfg.Type == queue.Stream:
		reason = "a stream has no partitions: use a super stream"
	case subscribes:
		reason = "a subscription has the partitions of its super stream"
	case checkPartitioned(cfg) != "":
		reason = "a partitioned queue " + checkPartitioned(cfg)
	default:
		return nil
	}
	return Invalid(cfg, Partitions, reason)
}

// checkPartitioned returns the rule for partitioned queues that cfg breaks; "" if there is none. No single leader knows
// when such a queue is unused.
func checkPartitioned(cfg *queue.Config) string {
	if !cfg.Durable || cfg.Exclusive || cfg.AutoDelete {
		return "must be durable, and neither exclusive nor auto-delete"
	}
	if _, expires := cfg.Args.Lookup("x-expires"); expires {
		return "cannot have x-expires"
	}
	return ""
}
