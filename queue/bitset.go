package queue

import (
	"encoding/binary"
	"iter"
	"math"
	"math/bits"
	"slices"
	"sort"

	"github.com/warrenmq/warren/amqp"
)

// A bitset is a set of message numbers up to lastNumber. It takes a bit for each number, but only on pages that have
// both members and others. So a consumer that acknowledges in order costs some bytes, however many messages it has had.
// The zero bitset is empty.
type bitset struct {
	stretches []stretch // ascending; none is empty, and no two full ones touch
}

// A stretch is the pages from first to last, which are full, or one page with bits.
type stretch struct {
	first, last uint64
	bits        *bitPage // nil: full
}

type bitPage struct {
	n     int // of bits that are set
	words [pageBits / 64]uint64
}

const (
	pageBits   = 4096
	lastNumber = math.MaxInt64
	noNumber   = lastNumber + 1
)

// noMembers stands for a nil bitset, and is never changed.
var noMembers bitset

func (b *bitset) empty() bool { return len(b.stretches) == 0 }

// find returns the index of the first stretch that ends at a page or later, and whether it includes the page.
func (b *bitset) find(page uint64) (i int, ok bool) {
	i = sort.Search(len(b.stretches), func(i int) bool { return b.stretches[i].last >= page })
	return i, i < len(b.stretches) && b.stretches[i].first <= page
}

// has reports whether n is a member. b may be nil.
func (b *bitset) has(n uint64) bool {
	if b == nil {
		return false
	}
	i, ok := b.find(n / pageBits)
	return ok && (b.stretches[i].bits == nil || b.stretches[i].bits.words[n%pageBits/64]&(1<<(n%64)) != 0)
}

// add adds the numbers in [from, to], and remove removes them.
func (b *bitset) add(from, to uint64)    { b.put(from, min(to, lastNumber), true) }
func (b *bitset) remove(from, to uint64) { b.put(from, min(to, lastNumber), false) }

func (b *bitset) put(from, to uint64, member bool) {
	for from <= to {
		page := from / pageBits
		if from%pageBits == 0 && to-from >= pageBits-1 {
			last := (to+1)/pageBits - 1
			b.fill(page, last, member)
			from = (last + 1) * pageBits
			continue
		}
		end := min(to, from|(pageBits-1))
		i, found := b.find(page)
		var p *bitPage
		switch {
		case found && b.stretches[i].bits != nil:
			p = b.stretches[i].bits
		case found != member:
			p = new(bitPage)
			if found {
				p.put(0, pageBits-1, true)
			}
			i = b.cut(page, page)
			b.stretches = slices.Insert(b.stretches, i, stretch{page, page, p})
		}
		if p != nil {
			p.put(from%pageBits, end%pageBits, member)
			if p.n == 0 || p.n == pageBits {
				b.fill(page, page, member)
			}
		}
		from = end + 1
	}
}

func (p *bitPage) put(from, to uint64, member bool) {
	for ; from <= to; from = from | 63 + 1 {
		w := &p.words[from/64]
		mask := uint64(math.MaxUint64) << (from % 64) & (math.MaxUint64 >> (63 - min(to, from|63)%64))
		p.n -= bits.OnesCount64(*w)
		*w &^= mask
		if member {
			*w |= mask
		}
		p.n += bits.OnesCount64(*w)
	}
}

// cut removes the pages from first to last, and returns the index at which they belong.
func (b *bitset) cut(first, last uint64) int {
	i, found := b.find(first)
	if found && b.stretches[i].first < first {
		b.stretches = slices.Insert(b.stretches, i, stretch{first: b.stretches[i].first, last: first - 1})
		i++
		b.stretches[i].first = first
	}
	end, found := b.find(last + 1)
	if found {
		b.stretches[end].first = last + 1
	}
	b.stretches = slices.Delete(b.stretches, i, end)
	return i
}

// fill makes the pages from first to last full or empty.
func (b *bitset) fill(first, last uint64, full bool) {
	i := b.cut(first, last)
	if !full {
		return
	}
	end := i
	if i < len(b.stretches) && b.stretches[i].bits == nil && b.stretches[i].first == last+1 {
		last, end = b.stretches[i].last, i+1
	}
	if i > 0 && b.stretches[i-1].bits == nil && b.stretches[i-1].last+1 == first {
		first, i = b.stretches[i-1].first, i-1
	}
	b.stretches = slices.Replace(b.stretches, i, end, stretch{first: first, last: last})
}

// next returns the lowest number from n on that is a member, or that is none; noNumber if there is no such number.
// b may be nil.
func (b *bitset) next(n uint64, member bool) uint64 {
	if b == nil {
		b = &noMembers
	}
	for i, _ := b.find(n / pageBits); i < len(b.stretches); i++ {
		s := &b.stretches[i]
		if n < s.first*pageBits && !member {
			return n
		}
		n = max(n, s.first*pageBits)
		if s.bits == nil && member {
			return n
		}
		end := (s.last + 1) * pageBits
		for ; s.bits != nil && n < end; n = n | 63 + 1 {
			w := s.bits.words[n%pageBits/64]
			if !member {
				w = ^w
			}
			w >>= n % 64
			if w != 0 {
				return n + uint64(bits.TrailingZeros64(w))
			}
		}
		n = end
	}
	if member {
		return noNumber
	}
	return n
}

// runs yields the first and last number of each run of members within [from, to], or of each run of others. The loop's
// body may change the numbers that it gets.
func (b *bitset) runs(from, to uint64, member bool) iter.Seq2[uint64, uint64] {
	return func(yield func(from, to uint64) bool) {
		to := min(to, lastNumber)
		for n := b.next(from, member); n <= to; n = b.next(n, member) {
			end := b.next(n, !member)
			if !yield(n, min(end-1, to)) {
				return
			}
			n = end
		}
	}
}

// all yields all runs of members.
func (b *bitset) all() iter.Seq2[uint64, uint64] { return b.runs(0, lastNumber, true) }

// count returns the number of members in [from, to].
func (b *bitset) count(from, to uint64) (n int) {
	for from, to := range b.runs(from, to, true) {
		n += int(to - from + 1)
	}
	return n
}

// include adds the members of o from a number on.
func (b *bitset) include(o *bitset, from uint64) {
	for from, to := range o.runs(from, lastNumber, true) {
		b.add(from, to)
	}
}

// append appends the encoding of b: for each run its length and its distance from the previous one, and then a 0.
func (b *bitset) append(out []byte) []byte {
	var at uint64
	for from, to := range b.all() {
		out = binary.AppendUvarint(binary.AppendUvarint(out, to-from+1), from-at)
		at = to
	}
	return append(out, 0)
}

// read adds the members of an encoded bitset.
func (b *bitset) read(r *amqp.Cursor) {
	var at uint64
	for n := r.Uvarint(); n != 0 && !r.Bad; n = r.Uvarint() {
		gap := r.Uvarint()
		r.Bad = r.Bad || gap > lastNumber-at || n-1 > lastNumber-at-gap
		if r.Bad {
			return
		}
		b.add(at+gap, at+gap+n-1)
		at += gap + n - 1
	}
}
