package replica

import (
	"math"
	"slices"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue/chunk"
)

// A flaw is damage that the store has found near the end of a stream's log at the start. The store cannot tell a torn
// write from a fault of the disk, and a log is usually truncated before either. But a node that is trusted to have all
// committed entries may lead, and its mirrors would then truncate their logs too. So such a node keeps the entries that
// cannot have been torn. As a mirror it truncates when a leader greets it, and is fed again. As a leader it keeps the
// hole, and readers fetch the missing chunks.
type flaw struct {
	first mirror.Index // first entry that may be missing
	kept  bool         // this node has led with the hole
}

// settle notes that retention has removed the entries in r. f may be nil.
func (f *flaw) settle(r mirror.Range) {
	if f != nil && r.From <= f.first && f.first <= r.To {
		f.first = r.To + 1
	}
}

// untorn returns the last number of a trusted log of a stream before any torn write. It is whole or higher. A stream
// appends some chunks together, and the next ones only when these are committed. So only the last of these groups can
// be torn, with a mark before it.
func (lo *local) untorn(whole uint64) uint64 {
	live := lo.disk.Live()
	for _, r := range slices.Backward(live) {
		for n := r.To; n >= r.From && n > whole; n-- {
			head, ok := lo.head(n)
			if !ok {
				continue
			}
			from := max(whole+1, n-min(n, uint64(head.Before)+1))
			if i := slices.IndexFunc(live, func(r store.Range) bool { return r.To >= from }); live[i].From <= from {
				return live[i].To
			}
			return from - 1
		}
	}
	return whole
}

// head reads the record with a number, and waits for that. ok is false if it is not a readable chunk.
func (lo *local) head(number uint64) (h chunk.Head, ok bool) {
	done := make(chan struct{})
	lo.disk.Read(number, number, math.MaxInt32, func(list []store.Message, _ error) {
		if len(list) > 0 && list[0].Err == nil {
			var err error
			h, _, err = chunk.ParseHead(list[0].Address)
			ok = err == nil
		}
		release(list)
		close(done)
	})
	<-done
	return h, ok
}

// discardFlaw truncates a mirror's log before its flaw, if m is the greeting of a leader that will ship the rest again.
func (p *part) discardFlaw(m *mirror.Message, w *work) {
	if f := p.flaw; f != nil && !f.kept && m.Kind == mirror.Greet && m.Epoch >= p.group.Epoch() {
		p.flaw = nil
		p.group.Discard(f.first-1, &w.out)
	}
}

// retained returns the first entry of a stream that retention has not removed.
func (p *part) retained() mirror.Index {
	if p.flaw != nil {
		return min(p.local.oldest(), p.flaw.first)
	}
	return p.local.oldest()
}
