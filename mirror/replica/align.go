package replica

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/mirror"
)

// A damaged copy may have lost an epoch mark, and then the indexes of its later entries are wrong by an unknown amount.
// So its records are aligned with another copy by their contents. In case of doubt a record counts as lacking, because
// a duplicate is better than a loss.

// A fingerprint stands for a readable record.
type fingerprint struct {
	index  mirror.Index
	digest uint64
}

func (f fingerprint) compare(g fingerprint) int {
	return cmp.Or(cmp.Compare(f.index, g.index), cmp.Compare(f.digest, g.digest))
}

// An inventory describes this node's copy. All lists are ascending.
type inventory struct {
	entries    []fingerprint // of the entries that are live and readable
	unreadable []mirror.Index
	references []mirror.Index // the entries that may refer to messages
	missing    []mirror.Range
	runs       []mirror.Run // one for each epoch; the first may have begun earlier than it says
	last       mirror.Index
	top        uint64 // see replica.rewrite
}

// A match relates a record of a damaged copy to this node's copy.
type match struct {
	kind  matchKind
	index mirror.Index // the record's place in this node's copy; a guess for an unplaced record
}

type matchKind uint8

const (
	unplaced    matchKind = iota // this copy may lack the record
	overhanging                  // the record continues entries of this copy past a gap, or past the end of their run
	replacing                    // the record is an unreadable entry of this copy
	redundant                    // this copy has the record, or has settled it
)

func (m match) lacking() bool { return m.kind <= overhanging }

// An anchor is a record of the damaged copy whose entry in this copy is certain.
type anchor struct {
	at    int          // position among the records
	shift mirror.Index // the entry's index minus the record's, modulo 2^64
}

// align returns a match for each record of a damaged copy. The records are ascending, and their indexes are consecutive
// exactly where their numbers in that copy's log are.
func (inv *inventory) align(records []fingerprint) []match {
	anchors := inv.anchors(records)
	matches, used := make([]match, len(records)), make([]bool, len(inv.entries))
	pair := func(k int, shift mirror.Index) bool {
		index := records[k].index + shift
		at, found := inv.find(index, records[k].digest)
		found = found && !used[at]
		if found {
			used[at], matches[k] = true, match{redundant, index}
		}
		return found
	}
	next := 0 // first anchor that is not before the record
	for k, r := range records {
		for next < len(anchors) && anchors[next].at < k {
			next++
		}
		near := anchors[max(next-1, 0):min(next+1, len(anchors))]
		if slices.ContainsFunc(near, func(a anchor) bool { return pair(k, a.shift) }) || pair(k, 0) {
			continue
		}
		matches[k] = match{unplaced, r.index}
		if len(near) > 0 {
			matches[k].index += near[0].shift
		}
		for _, a := range near {
			if m := inv.place(records, k, a); m.kind > matches[k].kind {
				matches[k] = m
			}
		}
	}
	return matches
}

// anchors returns the records that occur once in each copy, and beside the same record in both.
func (inv *inventory) anchors(records []fingerprint) (list []anchor) {
	here, there := byDigest(inv.entries), byDigest(records)
	for k, r := range records {
		entry, onceHere := here.sole(r.digest)
		if _, onceThere := there.sole(r.digest); !onceHere || !onceThere {
			continue
		}
		shift := entry.index - r.index
		agrees := func(k int) (found bool) {
			if k >= 0 && k < len(records) {
				_, found = inv.find(records[k].index+shift, records[k].digest)
			}
			return found
		}
		if agrees(k-1) || agrees(k+1) {
			list = append(list, anchor{k, shift})
		}
	}
	return list
}

// place matches record k by its distance from an anchor. This copy has no readable entry with the record's contents.
// The distance is the same in both copies only if no mark can lie between the two records.
func (inv *inventory) place(records []fingerprint, k int, a anchor) match {
	from, index := records[a.at].index+a.shift, records[k].index+a.shift
	_, unreadable := slices.BinarySearch(inv.unreadable, index)
	_, live := slices.BinarySearchFunc(inv.entries, index, func(f fingerprint, i mirror.Index) int {
		return cmp.Compare(f.index, i)
	})
	switch {
	case records[k].index-records[a.at].index != mirror.Index(k-a.at):
		return match{}
	case !inv.unbroken(min(from, index), max(from, index)):
		return match{overhanging, index}
	case unreadable:
		return match{replacing, index}
	case live:
		return match{}
	}
	return match{redundant, index}
}

// unbroken reports whether the entries from from to to are of one run, and none of them is missing.
func (inv *inventory) unbroken(from, to mirror.Index) bool {
	begins := func(r mirror.Run) bool { return from < r.First && r.First <= to }
	return from > 0 && to <= inv.last && !inv.misses(from, to) && !slices.ContainsFunc(inv.runs, begins)
}

// misses reports whether any entry from from to to may be missing.
func (inv *inventory) misses(from, to mirror.Index) bool {
	k, _ := slices.BinarySearchFunc(inv.missing, from, func(r mirror.Range, i mirror.Index) int {
		return cmp.Compare(r.To, i)
	})
	return k < len(inv.missing) && inv.missing[k].From <= to
}

// isFilledBy reports whether a record that belongs at index is certainly a missing entry of this copy. If the mark of
// an epoch may be missing, the leader of that epoch may have replaced a record that is not committed.
func (inv *inventory) isFilledBy(index mirror.Index, committed bool) bool {
	next := slices.IndexFunc(inv.runs, func(r mirror.Run) bool { return r.First > index })
	sameEpoch := next > 0 && inv.runs[next].Epoch == inv.runs[next-1].Epoch+1
	return inv.misses(index, index) && (committed || sameEpoch)
}

// find returns the position of an entry in entries.
func (inv *inventory) find(index mirror.Index, digest uint64) (at int, found bool) {
	return slices.BinarySearchFunc(inv.entries, fingerprint{index, digest}, fingerprint.compare)
}

// exceededBy reports whether a record of a damaged copy proves that this copy has lost its end. The record is
// committed, and is at position k.
func (inv *inventory) exceededBy(records []fingerprint, matches []match, k int) bool {
	if m := matches[k]; m.kind != unplaced {
		return m.kind == overhanging && m.index > inv.runs[0].First
	}
	// Without an anchor, only the consecutive records before record k give a lower bound for its index.
	n := inv.last
	return mirror.Index(k) >= n && records[k].index-records[k-int(n)].index == n
}

// digests are fingerprints in the order of their digests, and then of their indexes.
type digests []fingerprint

func byDigest(list []fingerprint) digests {
	list = slices.Clone(list)
	slices.SortFunc(list, inDigestOrder)
	return list
}

func inDigestOrder(f, g fingerprint) int {
	return cmp.Or(cmp.Compare(f.digest, g.digest), f.compare(g))
}

// sole returns the fingerprint with a digest, if there is exactly one.
func (d digests) sole(digest uint64) (_ fingerprint, ok bool) {
	k, _ := slices.BinarySearchFunc(d, fingerprint{digest: digest}, inDigestOrder)
	if k == len(d) || d[k].digest != digest || k+1 < len(d) && d[k+1].digest == digest {
		return fingerprint{}, false
	}
	return d[k], true
}

// has reports whether f is in d.
func (d digests) has(f fingerprint) bool {
	_, found := slices.BinarySearchFunc(d, f, inDigestOrder)
	return found
}
