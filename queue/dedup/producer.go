package dedup

import (
	"crypto/sha256"
	"encoding/base64"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

// producerKey returns the key for the digest of a user's x-producer-id. The key is stored. The hash is cryptographic,
// because a user who could construct a collision would reach the producer of another user.
func producerKey(user amqp.UserHash, id Digest) Digest {
	var scratch [64]byte
	// Stored keys were computed from the user's hash in base64, so that stays the input.
	sum := sha256.Sum256(base64.RawStdEncoding.AppendEncode(id.Append(scratch[:0]), user[:]))
	return ReadDigest(&amqp.Cursor{Rest: sum[:]})
}

// producerKeys caches the last result of producerKey, because most messages repeat it.
type producerKeys struct {
	user       amqp.UserHash
	id, hashed Digest
}

func (c *producerKeys) key(user amqp.UserHash, id Digest) Digest {
	if c.id != id || c.user != user {
		*c = producerKeys{user, id, producerKey(user, id)}
	}
	return c.hashed
}

// RangesMax is the most ranges of sequence numbers for one producer. Beyond it the lowest gaps close: but see
// Index.Sparse.
const RangesMax = 1024

// A producer holds the sequence numbers that a queue has from one x-producer-id of one user. The highest number would
// not do: after a refusal the producer repeats a number that later ones have passed.
type producer struct {
	id      Digest
	seen    seqset.Ranges
	refused seqset.Ranges // exceptions from seen
	used    uint64        // Index.clock at the last addition
}

// has reports whether the queue has accepted the sequence number. p may be nil.
func (p *producer) has(n uint64) bool { return p != nil && p.seen.Has(n) && !p.refused.Has(n) }

// weight returns the approximate memory of p, in bytes.
func (p *producer) weight() int { return producerBytes + rangeBytes*(len(p.seen)+len(p.refused)) }

const (
	producerBytes = 128
	rangeBytes    = 16
)

// growth returns the most bytes by which p grows with a sequence number. p may be nil.
func (p *producer) growth(n uint64) int {
	switch {
	case p == nil:
		return producerBytes + rangeBytes
	case len(p.seen) == RangesMax, p.seen.Precedes(n), p.refused.Has(n):
		return 0
	}
	return rangeBytes
}
