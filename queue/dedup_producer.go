package queue

import (
	"crypto/sha256"
	"encoding/base64"
	"slices"
	"sort"

	"github.com/warrenmq/warren/amqp"
)

// A producerName computes the keys of producers. Each user has producer ids of its own, so no user can make a queue
// drop the messages of another as duplicates. The last key is cached, because most messages repeat it.
type producerName struct {
	user       amqp.UserHash
	id, hashed digest
}

// key returns the key for the digest of a user's x-producer-id. It is stored. The hash is cryptographic because a user
// who could construct a collision would reach another's producer.
func (n *producerName) key(user amqp.UserHash, id digest) digest {
	if n.id != id || n.user != user {
		var scratch [64]byte
		// Stored keys were computed from the user's hash in base64, so that stays the input.
		sum := sha256.Sum256(base64.RawStdEncoding.AppendEncode(id.append(scratch[:0]), user[:]))
		*n = producerName{user, id, readDigest(&amqp.Cursor{Rest: sum[:]})}
	}
	return n.hashed
}

// A producer holds the sequence numbers that a queue has from one x-producer-id of one user. The highest one would not
// do: after a refusal the producer repeats a number that later ones have passed.
type producer struct {
	id      digest
	seen    spanSet
	refused spanSet // exceptions from seen
	used    uint64  // dedup.clock at the last addition
}

// has reports whether the queue has accepted the sequence number. p may be nil.
func (p *producer) has(n uint64) bool { return p != nil && p.seen.has(n) && !p.refused.has(n) }

// weight returns the approximate memory of p, in bytes.
func (p *producer) weight() int { return producerBytes + spanBytes*(len(p.seen)+len(p.refused)) }

const (
	producerBytes = 128
	spanBytes     = 16
)

// growth returns the most bytes by which p grows with a sequence number. p may be nil.
func (p *producer) growth(n uint64) int {
	switch {
	case p == nil:
		return producerBytes + spanBytes
	case len(p.seen) == spansMax, len(p.seen) > 0 && p.seen[len(p.seen)-1].to+1 == n, p.refused.has(n):
		return 0
	}
	return spanBytes
}

// A spanSet is a set of numbers, as ascending ranges with gaps between them. It has at most spansMax, so its lowest
// gaps close in time.
type spanSet []span

type span struct{ from, to uint64 }

const spansMax = 1024

// find returns the index of the first span that does not end below n.
func (v spanSet) find(n uint64) int {
	if len(v) == 0 || v[len(v)-1].to < n {
		return len(v)
	}
	return sort.Search(len(v), func(i int) bool { return v[i].to >= n })
}

func (v spanSet) has(n uint64) bool {
	i := v.find(n)
	return i < len(v) && v[i].from <= n
}

// with returns v with the numbers of s, which are below 1<<63.
func (v spanSet) with(s span) spanSet {
	if last := len(v) - 1; last >= 0 && v[last].to+1 == s.from {
		v[last].to = s.to
		return v
	}
	i := v.find(max(s.from, 1) - 1)
	end := i
	for ; end < len(v) && v[end].from <= s.to+1; end++ {
		s = span{min(s.from, v[end].from), max(s.to, v[end].to)}
	}
	return slices.Replace(v, i, end, s).limited()
}

// without returns v without the numbers of s.
func (v spanSet) without(s span) spanSet {
	i := v.find(s.from)
	end := i
	for end < len(v) && v[end].from <= s.to {
		end++
	}
	if end == i {
		return v
	}
	rest := make(spanSet, 0, 2)
	if v[i].from < s.from {
		rest = append(rest, span{v[i].from, s.from - 1})
	}
	if v[end-1].to > s.to {
		rest = append(rest, span{s.to + 1, v[end-1].to})
	}
	return slices.Replace(v, i, end, rest...).limited()
}

func (v spanSet) limited() spanSet {
	if len(v) <= spansMax {
		return v
	}
	v[1].from = v[0].from
	return v[1:]
}
