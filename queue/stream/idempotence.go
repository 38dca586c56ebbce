package stream

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// batchRecords are the chunk.BatchRecords of a stream that this node leads. They reach the log and its snapshots like
// tracking records, but have a budget and a lifetime of their own: each start of a Kafka producer takes a new id.
type batchRecords struct {
	committed map[producerKey]idempotentProducer
	pending   map[producerKey]pendingProducer // the producers with uncommitted batches
	forwarded []chunk.BatchRecord             // of batches without idempotence that a node may still repeat
	failed    bool                            // the log has refused a batch, so all batches are Strict
	memory    int64                           // bytes that are charged to the account
}

type producerKey struct{ owner, id uint64 }

// An idempotentProducer has the last batches of a Kafka producer. Kafka's protocol allows five batches in flight.
type idempotentProducer struct {
	epoch      uint16
	n          uint8
	incomplete bool  // the records of some batches may be lost; not stored
	time       int64 // of the last batch
	batches    [5]storedBatch
}

type storedBatch struct {
	sequence, count uint32
	offset          uint64 // may be lostOffset
}

// lostOffset is the offset of a batch that may be lost, so that its retry has to be stored. The value is stored.
const lostOffset = math.MaxInt64

// A pendingProducer is a producer as it will be when the chunk in is committed. It lacks the offsets.
type pendingProducer struct {
	idempotentProducer
	in *pendingChunk
}

const (
	idempotentMax  = 4096           // producers of one stream
	idempotentMin  = 64             // producers that a stream keeps even if the node's budget is used up
	idempotentLife = 24 * 3_600_000 // milliseconds; Kafka's producer.id.expiration.ms
	producerMemory = 256            // approximate bytes of a producer in memory
	producerBytes  = 200            // and in a snapshot
)

// A verdict is what becomes of a record batch: one of the two constants, or a queue.Refusal.
type verdict queue.Refusal

const (
	accepted verdict = iota
	duplicate
)

// add adds a batch. The retry of a lost or unknown batch does not change next.
func (p *idempotentProducer) add(r *chunk.BatchRecord) {
	if p.epoch != r.Epoch {
		p.epoch, p.n = r.Epoch, 0
	}
	p.time = r.Time
	if b := p.find(r); b != nil {
		b.offset = r.Offset
		return
	}
	if int(p.n) == len(p.batches) {
		p.n = uint8(copy(p.batches[:], p.batches[1:]))
	}
	at := p.n
	if p.n > 0 && (r.Number-p.next())&math.MaxInt32 > math.MaxInt32/2 { // r precedes next
		at--
		p.batches[p.n] = p.batches[at]
	} else {
		p.incomplete = false
	}
	p.batches[at] = storedBatch{uint32(r.Number), r.Count, r.Offset}
	p.n++
}

// find returns the batch that r repeats; nil if there is none.
func (p *idempotentProducer) find(r *chunk.BatchRecord) *storedBatch {
	for i, b := range p.batches[:p.n] {
		if p.epoch == r.Epoch && uint64(b.sequence) == r.Number && b.count == r.Count {
			return &p.batches[i]
		}
	}
	return nil
}

// next returns the sequence number of the next batch. Sequence numbers wrap around at 2³¹.
func (p *idempotentProducer) next() uint64 {
	last := p.batches[p.n-1]
	return uint64((last.sequence + last.count) & math.MaxInt32)
}

// latest returns the producer of r with its uncommitted batches; without batches if the producer is unknown.
func (b *batchRecords) latest(r *chunk.BatchRecord) idempotentProducer {
	key := producerKey{r.Owner, r.ID}
	if p, ok := b.pending[key]; ok {
		return p.idempotentProducer
	}
	return b.committed[key]
}

// judge applies Kafka's rules to the batch of an idempotent producer. strict is RecordBatch.Strict.
func (b *batchRecords) judge(r *chunk.BatchRecord, strict bool) verdict {
	p, expected := b.latest(r), uint64(0)
	switch first := p.find(r); {
	case first != nil && first.offset != lostOffset:
		return duplicate
	case first != nil, p.incomplete && r.Epoch >= p.epoch:
		return accepted
	case p.n == 0 && !strict && !b.failed: // the producer may have been forgotten
		return accepted
	case r.Epoch < p.epoch:
		return verdict(OldEpoch)
	case r.Epoch == p.epoch && p.n > 0:
		expected = p.next()
	}
	if r.Number != expected {
		return verdict(OutOfOrder)
	}
	return accepted
}

// admit records that the waiting chunk pc has the batch r.
func (b *batchRecords) admit(r *chunk.BatchRecord, pc *pendingChunk) {
	if !r.Idempotent {
		return
	}
	p := b.latest(r)
	p.add(r)
	container.Put(&b.pending, producerKey{r.Owner, r.ID}, pendingProducer{p, pc})
}

// resolve is called when all batches of pc are answered.
func (b *batchRecords) resolve(pc *pendingChunk, ok bool) {
	for i := range pc.batches {
		r := &pc.batches[i]
		b.failed = b.failed || !ok
		if key := (producerKey{r.Owner, r.ID}); r.Idempotent && b.pending[key].in == pc {
			delete(b.pending, key)
		}
	}
}

// commit adds a committed record, and reports whether other producers had to make room.
func (b *batchRecords) commit(r *chunk.BatchRecord, a *queue.Account) (evicted bool) {
	if !r.Idempotent {
		b.forwarded = append(b.forwarded, *r)
		return false
	}
	key := producerKey{r.Owner, r.ID}
	p, known := b.committed[key]
	if n := len(b.committed); !known && n >= idempotentMin {
		evicted = n >= idempotentMax || !a.MayTrack(b.memory, producerMemory)
	}
	if evicted {
		b.evict()
	}
	p.add(r)
	container.Put(&b.committed, key, p)
	b.charge(a)
	return evicted
}

// evict forgets an eighth of the producers. The producers of the user with the most go first, and of these the idlest.
// So a user who makes producers in a loop does not push out those of others.
func (b *batchRecords) evict() {
	type candidate struct {
		key  producerKey
		time int64
	}
	byOwner, all := map[uint64]int{}, make([]candidate, 0, len(b.committed))
	for key, p := range b.committed {
		byOwner[key.owner]++
		all = append(all, candidate{key, p.time})
	}
	slices.SortFunc(all, func(x, y candidate) int {
		return cmp.Or(cmp.Compare(byOwner[y.key.owner], byOwner[x.key.owner]), cmp.Compare(x.time, y.time))
	})
	for _, c := range all[:len(all)/8] {
		delete(b.committed, c.key)
	}
}

// markLost gives lostOffset to all committed batches, and accepts any sequence number from each producer until that
// producer has advanced. A batch that seems out of order is a fatal error in librdkafka.
func (b *batchRecords) markLost() {
	for key, p := range b.committed {
		for i := range p.n {
			p.batches[i].offset = lostOffset
		}
		p.incomplete = true
		b.committed[key] = p
	}
	b.forwarded = nil
}

func (b *batchRecords) charge(a *queue.Account) {
	if memory := int64(len(b.committed)) * producerMemory; memory != b.memory {
		a.Track(memory - b.memory)
		b.memory = memory
	}
}

// offsetOf returns the offset of the committed batch that r repeats.
func (b *batchRecords) offsetOf(r *chunk.BatchRecord) (offset uint64, ok bool) {
	p := b.committed[producerKey{r.Owner, r.ID}]
	if first := p.find(r); first != nil {
		return first.offset, first.offset != lostOffset
	}
	return 0, false
}

// forwardedOffset returns the offset of the committed batch that a node has published under a number.
func (b *batchRecords) forwardedOffset(node, number uint64) (offset uint64, ok bool) {
	for i := range b.forwarded {
		if r := &b.forwarded[i]; r.ID == node && r.Number == number {
			return r.Offset, true
		}
	}
	return 0, false
}

// forgetForwarded drops the records of the batches whose nodes have got their answers.
func (b *batchRecords) forgetForwarded(nodes *producers) {
	b.forwarded = slices.DeleteFunc(b.forwarded, func(r chunk.BatchRecord) bool { return !nodes.has(r.ID, r.Number) })
}

// encoded returns the approximate size of a snapshot, in bytes.
func (b *batchRecords) encoded() int {
	return len(b.committed)*producerBytes + len(b.forwarded)*recordOverhead
}

// appendSnapshot drops the producers whose time is over, and appends all other records.
func (b *batchRecords) appendSnapshot(to []byte, now int64, a *queue.Account) []byte {
	maps.DeleteFunc(b.committed, func(_ producerKey, p idempotentProducer) bool { return now-p.time > idempotentLife })
	b.charge(a)
	for key, p := range b.committed {
		r := chunk.BatchRecord{Idempotent: true, ID: key.id, Owner: key.owner, Epoch: p.epoch, Time: p.time}
		for _, one := range p.batches[:p.n] {
			r.Number, r.Count, r.Offset = uint64(one.sequence), one.count, one.offset
			to = chunk.AppendBatchRecord(to, &r)
		}
	}
	for i := range b.forwarded {
		to = chunk.AppendBatchRecord(to, &b.forwarded[i])
	}
	return to
}
