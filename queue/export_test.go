package queue

import (
	"encoding/binary"

	"github.com/warrenmq/warren/queue/dedup"
)

// What the external tests need of the package's inside. They are external because they use package queuetest.

const (
	ProgressEvery                  = progressEvery
	SelectorArgument               = selectorArgument
	ResendBatchMin, ResendBatchMax = resendBatchMin, resendBatchMax
	ResendPauseMin, ResendPauseMax = resendPauseMin, resendPauseMax
	UncheckedMax                   = uncheckedMax
)

var (
	BatchSteps            = &batchSteps
	OrderSeed, OrderSeeds = orderSeed, orderSeeds
	SendIDs               = sendIDs
	Annotation            = annotation
	Tiny                  = tiny
)

func HostOf(q *Queue) Host { return Host{q} }

// HearLegacyProducer gives q a sequence number of a producer without a user, as an earlier version has stored it.
func HearLegacyProducer(q *Queue, name string, number uint64) {
	q.do(inTurn, func(int64) {
		const entrySeen = 4
		record := binary.AppendUvarint(dedup.DigestOf([]byte(name)).Append([]byte{entrySeen}), number)
		q.state.openDedup().Replay(0, append(record, 0))
	})
}

// ExpiryTimes returns the number of entries in the expiry timing wheel.
func ExpiryTimes(q *Queue) (n int) {
	q.do(inTurn, func(int64) { n = q.state.times.Len() })
	return n
}

// DeferredDrops returns the number of messages that wait for a read before they are dropped.
func DeferredDrops(q *Queue) (n int) {
	q.do(atOnce, func(int64) {
		if drops := q.state.drops; drops != nil {
			n = drops.list.Len()
		}
	})
	return n
}
