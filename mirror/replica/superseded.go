package replica

import (
	"math"
	"slices"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// When a log loses an epoch mark, the entries that the mark had truncated reappear. In a stream these entries are
// chunks whose offsets later chunks use too. Readers rely on rising offsets, and would skip the later chunks, which are
// the confirmed ones. So a damaged leader removes the superseded chunks from its log before it serves or backfills a
// donor.

// salvageSuperseded salvages and settles the superseded chunks of a stream's log. The chunks are salvaged because the
// lost mark may have begun a rebuild, and then they are confirmed too. The runner must not call salvageSuperseded.
func (p *replica) salvageSuperseded(l *log) error {
	defer p.r.lockMerges()()
	superseded, lacking, err := p.findSuperseded()
	if err != nil || len(superseded) == 0 {
		return err
	}
	if len(lacking) > 0 {
		rest := lacking
		err = p.r.opt.Salvage(p.id, false, func() ([]store.Message, error) {
			list, err := p.readEachNow(rest)
			if len(list) > 0 {
				n, _ := slices.BinarySearch(rest, mirror.Index(list[len(list)-1].Seq)+1)
				rest = rest[n:]
			}
			return list, err
		})
		if err != nil {
			return err
		}
		p.reportSalvage(len(lacking), false)
	}
	return p.settleNow(l, superseded)
}

// findSuperseded returns the readable chunks that reach beyond the first offset of a later chunk. lacking has the
// superseded chunks whose contents do not occur again. Both lists are ascending.
func (p *replica) findSuperseded() (superseded, lacking []mirror.Index, err error) {
	type placed struct {
		fingerprint
		end uint64 // offset after the chunk's last message
	}
	var kept, dropped []placed
	for from := mirror.Index(1); ; {
		list, err := p.readNow(mirror.Range{From: from, To: math.MaxUint64})
		if err != nil {
			return nil, nil, err
		}
		if len(list) == 0 {
			break
		}
		for i := range list {
			head, _, err := chunk.ParseHeader(list[i].Address)
			if list[i].Err != nil || err != nil {
				continue
			}
			n := len(kept)
			for n > 0 && kept[n-1].end > head.Offset {
				n--
			}
			dropped = append(dropped, kept[n:]...)
			kept = append(kept[:n], placed{fingerprintOf(&list[i]), head.End()})
		}
		from = mirror.Index(list[len(list)-1].Seq) + 1
		release(list)
	}
	if len(dropped) == 0 {
		return nil, nil, nil
	}
	stays := make(map[uint64]bool, len(kept))
	for _, c := range kept {
		stays[c.digest] = true
	}
	slices.SortFunc(dropped, func(a, b placed) int { return a.compare(b.fingerprint) })
	for _, c := range dropped {
		superseded = append(superseded, c.index)
		if !stays[c.digest] {
			lacking = append(lacking, c.index)
		}
	}
	return superseded, lacking, nil
}

// settleNow settles entries during the leadership l, and waits until that is durable. A crash could otherwise keep the
// later settlement of the missing numbers alone, and nothing would show that the log needs a merge.
func (p *replica) settleNow(l *log, entries []mirror.Index) error {
	synced := make(chan error, 1)
	leads := false
	p.call(func() {
		leads = p.log == l
		if !leads {
			return
		}
		for _, i := range entries {
			p.local.settle(mirror.Range{From: i, To: i})
		}
		p.local.submit()
		p.local.storage.Sync(func(err error) { synced <- err })
	})
	if !leads {
		return errClosed
	}
	return <-synced
}
