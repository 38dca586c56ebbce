package seqset

import (
	"encoding/binary"
	"iter"
	"math"
	"math/bits"
	"slices"
	"sort"

	"github.com/warrenmq/warren/amqp"
)

// A Bitmap is a set of numbers up to Max. It takes a bit for each number, but only on pages that have
// both members and others. So a consumer that acknowledges in order costs some bytes, however many messages it has had.
// The zero Bitmap is empty.
type Bitmap struct {
	extents []extent // ascending; none is empty, and no two full ones touch
}

// An extent is the pages from first to last, which are full, or one page with bits.
type extent struct {
	first, last uint64
	bits        *bitPage // nil: full
}

type bitPage struct {
	n     int // of bits that are set
	words [pageBits / 64]uint64
}

const pageBits = 4096

const (
	Max  = math.MaxInt64 // the highest number that can be a member
	None = Max + 1       // the result of a search that has found no number
)

// noMembers stands for a nil Bitmap, and is never changed.
var noMembers Bitmap

// Empty reports whether b has no members.
func (b *Bitmap) Empty() bool { return len(b.extents) == 0 }

// find returns the index of the first extent that ends at a page or later, and whether it includes the page.
func (b *Bitmap) find(page uint64) (i int, ok bool) {
	i = sort.Search(len(b.extents), func(i int) bool { return b.extents[i].last >= page })
	return i, i < len(b.extents) && b.extents[i].first <= page
}

// Has reports whether n is a member. b may be nil.
func (b *Bitmap) Has(n uint64) bool {
	if b == nil {
		return false
	}
	i, ok := b.find(n / pageBits)
	return ok && (b.extents[i].bits == nil || b.extents[i].bits.words[n%pageBits/64]&(1<<(n%64)) != 0)
}

// Add adds the numbers in [from, to].
func (b *Bitmap) Add(from, to uint64) { b.put(from, min(to, Max), true) }

// Remove removes the numbers in [from, to].
func (b *Bitmap) Remove(from, to uint64) { b.put(from, min(to, Max), false) }

func (b *Bitmap) put(from, to uint64, member bool) {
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
		case found && b.extents[i].bits != nil:
			p = b.extents[i].bits
		case found != member:
			p = new(bitPage)
			if found {
				p.put(0, pageBits-1, true)
			}
			i = b.cut(page, page)
			b.extents = slices.Insert(b.extents, i, extent{page, page, p})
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
func (b *Bitmap) cut(first, last uint64) int {
	i, found := b.find(first)
	if found && b.extents[i].first < first {
		b.extents = slices.Insert(b.extents, i, extent{first: b.extents[i].first, last: first - 1})
		i++
		b.extents[i].first = first
	}
	end, found := b.find(last + 1)
	if found {
		b.extents[end].first = last + 1
	}
	b.extents = slices.Delete(b.extents, i, end)
	return i
}

// fill makes the pages from first to last full or empty.
func (b *Bitmap) fill(first, last uint64, full bool) {
	i := b.cut(first, last)
	if !full {
		return
	}
	end := i
	if i < len(b.extents) && b.extents[i].bits == nil && b.extents[i].first == last+1 {
		last, end = b.extents[i].last, i+1
	}
	if i > 0 && b.extents[i-1].bits == nil && b.extents[i-1].last+1 == first {
		first, i = b.extents[i-1].first, i-1
	}
	b.extents = slices.Replace(b.extents, i, end, extent{first: first, last: last})
}

// Next returns the lowest number from n on that is a member, or that is none; None if there is no such number.
// b may be nil.
func (b *Bitmap) Next(n uint64, member bool) uint64 {
	if b == nil {
		b = &noMembers
	}
	for i, _ := b.find(n / pageBits); i < len(b.extents); i++ {
		s := &b.extents[i]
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
		return None
	}
	return n
}

// Runs yields the first and last number of each run of members within [from, to], or of each run of others. The loop's
// body may change the numbers that it gets.
func (b *Bitmap) Runs(from, to uint64, member bool) iter.Seq2[uint64, uint64] {
	return func(yield func(from, to uint64) bool) {
		to := min(to, Max)
		for n := b.Next(from, member); n <= to; n = b.Next(n, member) {
			end := b.Next(n, !member)
			if !yield(n, min(end-1, to)) {
				return
			}
			n = end
		}
	}
}

// All yields all runs of members.
func (b *Bitmap) All() iter.Seq2[uint64, uint64] { return b.Runs(0, Max, true) }

// Count returns the number of members in [from, to].
func (b *Bitmap) Count(from, to uint64) (n int) {
	for from, to := range b.Runs(from, to, true) {
		n += int(to - from + 1)
	}
	return n
}

// Include adds the members of o from a number on.
func (b *Bitmap) Include(o *Bitmap, from uint64) {
	for from, to := range o.Runs(from, Max, true) {
		b.Add(from, to)
	}
}

// Append appends the encoding of b: for each run its length and its distance from the previous one, and then a 0.
func (b *Bitmap) Append(out []byte) []byte {
	var at uint64
	for from, to := range b.All() {
		out = binary.AppendUvarint(binary.AppendUvarint(out, to-from+1), from-at)
		at = to
	}
	return append(out, 0)
}

// Read adds the members of an encoded Bitmap. It sets r.Bad if the encoding is not valid.
func (b *Bitmap) Read(r *amqp.Cursor) {
	var at uint64
	for n := r.Uvarint(); n != 0 && !r.Bad; n = r.Uvarint() {
		gap := r.Uvarint()
		r.Bad = r.Bad || gap > Max-at || n-1 > Max-at-gap
		if r.Bad {
			return
		}
		b.Add(at+gap, at+gap+n-1)
		at += gap + n - 1
	}
}
