package replica

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// An Incident is damage to a copy of a queue, or its outcome.
type Incident struct {
	Queue    mirror.GroupID
	Kind     IncidentKind
	Messages int  // entries concerned; an entry of a stream is a chunk
	Inexact  bool // Messages is an upper bound
}

// An IncidentKind says what has happened.
type IncidentKind uint8

const (
	// Found: a read has met unreadable entries in this node's copy. Missing entries are in the store's Report.
	Found IncidentKind = iota
	// Repaired: entries of this node's copy were replaced with those of another node.
	Repaired
	// Lost: entries are missing from this node's copy, and no other copy has them. Or a mirror is backfilled without
	// entries that no node can read. The queue itself reports the other unreadable entries, when it reads them.
	Lost
	// Diverged: a copy had entries that the leader's log lacks, and Options.Salvage has taken them.
	Diverged
	// InDoubt: like Diverged, but nobody knows whether the entries belong in the queue.
	InDoubt
)

// missing returns the numbers that faults of the disk may have taken from the log.
func (lo *localLog) missing() []store.Range {
	if lo.disk == nil {
		return nil
	}
	return lo.disk.Missing()
}

// entriesAt returns the entries at a range of missing numbers, at least one entry.
func (lo *localLog) entriesAt(r store.Range) mirror.Range {
	from := lo.indexMap.Index(r.From-1) + 1
	return mirror.Range{From: from, To: max(from, lo.indexMap.Index(r.To))}
}

// findDamage tells a new group which entries the disk may have lost. A queue without any other copy (alone) accepts the
// loss at once.
func (p *replica) findDamage(alone bool) {
	missing := p.local.missing()
	switch {
	case len(missing) == 0:
	case alone:
		p.reportMissing(0, 0)
		go func() { // ends when the report is saved
			p.r.opt.SyncReports()
			p.call(p.local.settleMissing)
		}()
	default:
		p.group.Damaged(p.local.entriesAt(store.Range{From: missing[0].From, To: missing[len(missing)-1].To}))
	}
}

// reportMissing reports the missing entries after prev as lost, except the number filled, which a merge has salvaged.
// The report must be durable before settleMissing, or a crash would leave no trace of the loss.
func (p *replica) reportMissing(prev mirror.Index, filled int) {
	first, lost := p.local.indexMap.Number(prev)+1, -filled
	for _, r := range p.local.missing() {
		if from := max(r.From, first); from <= r.To {
			lost += int(r.To - from + 1)
		}
	}
	if lost > 0 {
		p.r.opt.Report(Incident{Queue: p.id, Kind: Lost, Messages: lost, Inexact: true})
	}
}

// settleMissing settles the missing numbers, so that the log counts as intact again.
func (lo *localLog) settleMissing() {
	for _, r := range lo.missing() {
		lo.storage.Settle(r.From, r.To)
	}
	lo.storage.Submit()
}

// reportHoles reports entries that no node can read, and that a backfill therefore leaves out. The mirror treats these
// entries as settled, so it would never report them as a leader. This leader's queue may still have them in memory.
func (p *replica) reportHoles(entries []mirror.Index) {
	first, _ := slices.BinarySearch(entries, p.log.reported+1)
	if fresh := entries[first:]; len(fresh) > 0 {
		p.log.reported = fresh[len(fresh)-1]
		p.r.opt.Report(Incident{Queue: p.id, Kind: Lost, Messages: len(fresh), Inexact: true})
	}
}

// dropIDsAfter settles the records of deduplication ids that follow an unreadable entry which was never committed. The
// entry's publisher will repeat the message, and that repeat must not count as a duplicate. The queue is not open yet,
// and finds the ids of the readable messages in these messages, as after a torn write.
//
// Once a mirror has the hole, the entry passes for committed. So dropIDsAfter waits until the settlements are durable.
// The runner must not call it.
func (p *replica) dropIDsAfter(l *log, holes []mirror.Index) error {
	synced := make(chan error, 1)
	settle := func() {
		first := slices.IndexFunc(holes, p.group.Unreplicated)
		if first < 0 || p.log != l || l.leadRequested || !p.local.deduplicates {
			synced <- nil
			return
		}
		for _, t := range p.local.entries(p.local.storage.Timed()) {
			if i := mirror.Index(t.Seq); t.Kind == store.KindDedup && i > holes[first] {
				p.local.settle(mirror.Range{From: i, To: i})
			}
		}
		p.local.storage.Sync(func(err error) { synced <- err })
	}
	if !p.call(settle) {
		return errClosed
	}
	return <-synced
}

// reportRebuilt is called when a mirror has caught up with its leader. If the mirror's log was damaged, its repair is
// complete.
func (p *replica) reportRebuilt() {
	if p.refills {
		p.refills = false
		n, _ := p.local.count(1, uint64(p.group.Last()))
		p.r.opt.Report(Incident{Queue: p.id, Kind: Repaired, Messages: n})
	}
}

// reportAbandoned applies mirror.Abandon. Abandoned entries are no incident, because any power cut under load leaves
// some.
func (p *replica) reportAbandoned(r mirror.Range) {
	n, _ := p.local.count(uint64(r.From), uint64(r.To))
	p.r.opt.Log.Info("messages written just before a crash discarded as unconfirmed: the other replicas lack them",
		append(p.r.opt.Describe(p.id), "messages", n)...)
}

// reportSalvage reports n entries that Options.Salvage has taken.
func (p *replica) reportSalvage(n int, inDoubt bool) {
	kind := Diverged
	if inDoubt {
		kind = InDoubt
	}
	p.r.opt.Report(Incident{Queue: p.id, Kind: kind, Messages: n})
}

// salvage applies mirror.Salvage or, with inDoubt, mirror.Quarantine. salvage retries until it succeeds, and the log is
// not discarded before that.
func (p *replica) salvage(e mirror.Epoch, r mirror.Range, inDoubt bool) {
	if p.salvages {
		return // the end of the running salvage causes a new handshake
	}
	p.salvages = true
	done := event{kind: salvaged, number: uint64(e)}
	if inDoubt {
		done.kind = quarantined
	}
	go func() { // ends with the copy, the replica or the node
		for ; p.call(func() {}); time.Sleep(repairAgain) {
			rest, n := r, 0
			err := p.r.opt.Salvage(p.id, inDoubt, func() ([]store.Message, error) {
				list, err := p.readNow(rest)
				n += len(list) - len(unreadable(list))
				if len(list) > 0 {
					rest.From = mirror.Index(list[len(list)-1].Seq) + 1
				}
				return list, err
			})
			if err == nil {
				p.reportSalvage(n, inDoubt)
				p.post(done)
				return
			}
			p.logWarning("messages that the leader lacks not salvaged yet", "error", err)
		}
	}()
}

// readNow reads the first live entries in r, and waits for them. The runner must not call it.
func (p *replica) readNow(r mirror.Range) ([]store.Message, error) {
	return p.awaitRead(func(done func([]store.Message, error)) { p.local.read(r, frameMax, done) })
}

// readEachNow is like readNow, for the entries with the given indexes, which are ascending.
func (p *replica) readEachNow(entries []mirror.Index) ([]store.Message, error) {
	indexes := make([]uint64, len(entries))
	for k, i := range entries {
		indexes[k] = uint64(i)
	}
	return p.awaitRead(func(done func([]store.Message, error)) { p.local.readEach(indexes, fetchMax, done) })
}

// awaitRead has the runner start a read, and waits for the result.
func (p *replica) awaitRead(start func(done func([]store.Message, error))) (list []store.Message, err error) {
	done := make(chan struct{})
	have := func(l []store.Message, e error) {
		list, err = l, e
		close(done)
	}
	if !p.call(func() { start(have) }) {
		return nil, errClosed
	}
	<-done
	return list, err
}
