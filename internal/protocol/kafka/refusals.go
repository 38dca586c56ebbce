package kafka

import (
	"math"
	"strings"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// refusals has the idempotent batches that the node has refused on one connection, and that the client will repeat.
//
// A stream accepts any sequence number from a producer that it does not know. If a later batch were accepted in that
// way, the retry would be out of order. The retry itself must be accepted: the topic may have been created again, and
// librdkafka gives up for good if its oldest batch is out of order.
type refusals struct {
	first     map[sequenceKey]int32 // sequence number of the earliest refused batch
	untracked bool                  // any batch may follow a refused batch
}

// A sequenceKey identifies a series of sequence numbers.
type sequenceKey struct {
	topic     topicRef
	partition int32
	producer  int64
	epoch     int16
}

// refusalsMax limits refusals.first, to about 100 KiB with the longest names.
const refusalsMax = 256

// sequenceOf returns the series and the first sequence number of an idempotent batch. The key borrows from part.
func sequenceOf(part *producePart) (key sequenceKey, sequence int32, ok bool) {
	batch, _, ok := recordbatch.Cut(part.records)
	if !ok {
		return key, 0, false
	}
	id, epoch, sequence := batch.Producer()
	return sequenceKey{part.topic, part.partition, id, epoch}, sequence, id >= 0
}

// follows reports whether the sequence number a is later than b. Sequence numbers wrap from math.MaxInt32 to 0.
func follows(a, b int32) bool { return (b-a)&math.MaxInt32 > math.MaxInt32/2 }

// add records the refusal of a borrowed part.
func (r *refusals) add(part *producePart) {
	key, sequence, ok := sequenceOf(part)
	switch first, known := r.first[key]; {
	case !ok, r.untracked, known && follows(sequence, first):
	case !known && len(r.first) == refusalsMax:
		*r = refusals{untracked: true}
	default:
		key.topic.name = strings.Clone(key.topic.name)
		container.Put(&r.first, key, sequence)
	}
}

// overtakes returns stream.RecordBatch.Strict for a part that the node passes on. A retry ends its refusal.
func (r *refusals) overtakes(part *producePart) bool {
	if len(r.first) == 0 {
		return r.untracked
	}
	key, sequence, _ := sequenceOf(part)
	first, known := r.first[key]
	if sequence == first {
		delete(r.first, key)
	}
	return known && follows(sequence, first)
}
