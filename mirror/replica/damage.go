package replica

import (
	"errors"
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

// findDamage tells a new group which entries the disk may have lost. A queue without any other copy (alone) reports the
// loss at once, and accepts the loss when this node leads the queue.
func (p *replica) findDamage(alone bool) {
	missing := p.local.missing()
	switch {
	case len(missing) == 0:
	case alone:
		p.reportMissing(0, 0)
	default:
		p.group.Damaged(p.local.entriesAt(store.Range{From: missing[0].From, To: missing[len(missing)-1].To}))
	}
}

// reportMissing reports the missing entries after prev as lost, except the number filled, which a merge has salvaged.
// The report must be durable before acceptLoss, or a crash would leave no trace of the loss.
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

// acceptLoss applies mirror.AcceptLoss: it settles the missing numbers, so that the log counts as intact again. No
// mirror will know of the loss, so the ids have to go before the log is copied.
func (lo *localLog) acceptLoss() {
	if len(lo.missing()) > 0 {
		lo.dropIDsOfMissing()
		lo.disk.AcceptLoss()
	}
}

// acceptOwnLoss is like acceptLoss, for a new leader whose queue had no other copy in findDamage. If the queue still
// has no mirrors, it learns of the loss from the store, and forgets fewer ids.
func (p *replica) acceptOwnLoss() {
	if p.decision.Shared {
		p.local.dropIDsOfMissing()
	}
	go func() { // ends when the report is saved
		p.r.opt.SyncReports()
		p.call(p.local.disk.AcceptLoss)
	}()
}

// dropIDsOfMissing settles all records that store.Queue.AcceptLoss would wait for. The queue must not be open.
func (lo *localLog) dropIDsOfMissing() {
	if first := lo.disk.FirstDamaged(); first != 0 {
		for _, t := range lo.staleIDs(first, false) {
			lo.storage.Settle(t.Seq, t.Seq)
		}
	}
}

// staleIDs returns the records of deduplication ids that must go because they follow a lost number.
//
// The queue looks for ids in the messages after its last record, as after a torn write. The ids of older messages may
// have expired, and must not be renewed in that way. So the earlier records must go too, unless the loss is recent.
func (lo *localLog) staleIDs(lost uint64, recent bool) []store.Timed {
	if !lo.deduplicates {
		return nil
	}
	records := slices.DeleteFunc(lo.storage.Timed(), func(t store.Timed) bool {
		return t.Kind != store.KindDedup || recent && t.Seq <= lost
	})
	if len(records) == 0 || records[len(records)-1].Seq <= lost {
		return nil
	}
	return records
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

// forgetIDs removes the deduplication ids of unreadable entries from the leader's log l. Their publishers may repeat
// the messages, and a mirror that gets a hole takes the message for settled. So forgetIDs waits until the change is
// durable, or as long as an open queue's ForgetIDs does. The runner must not call it.
func (p *replica) forgetIDs(l *log, holes []mirror.Index) error {
	done := make(chan error, 1)
	start := func() {
		switch lo, first := &p.local, holes[0]; {
		case p.log != l, !lo.deduplicates && !p.decision.Policy.Stream:
			done <- nil
		case !l.leadRequested:
			var stale []mirror.Range
			for _, t := range lo.entries(lo.staleIDs(lo.indexMap.Number(first), p.group.Unreplicated(first))) {
				stale = append(stale, mirror.Range{From: mirror.Index(t.Seq), To: mirror.Index(t.Seq)})
			}
			p.settleEverywhere(stale, nil, p.work)
			lo.storage.Sync(func(err error) { done <- err })
		case first > p.group.Committed(): // the epoch ends, see shipRead
			done <- nil
		case !l.led.Load():
			done <- errNotServing
		default:
			go func() { // ends with ForgetIDs, whose waits are limited
				// The commit may need this mirror. It is enough that the mirror gets the change before it is in sync.
				if p.r.opt.ForgetIDs(uint64(p.id), numbersOf(holes)) {
					done <- nil
				} else {
					done <- errNotServing
				}
			}()
		}
	}
	if !p.call(start) {
		return errClosed
	}
	return <-done
}

var errNotServing = errors.New("replica: the Host does not serve the queue now")

func numbersOf(entries []mirror.Index) []uint64 {
	numbers := make([]uint64, len(entries))
	for k, i := range entries {
		numbers[k] = uint64(i)
	}
	return numbers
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
			err := p.salvageOnce(r, inDoubt)
			if err == nil {
				p.post(done)
				return
			}
			p.logWarning("messages that the leader lacks not salvaged yet", "error", err)
		}
	}()
}

// salvageOnce passes the live entries in rest to Options.Salvage, and reports them. The runner must not call it.
func (p *replica) salvageOnce(rest mirror.Range, inDoubt bool) error {
	n := 0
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
	}
	return err
}

// readNow reads the first live entries in r, and waits for them. No entry has store.ErrIO: see untilIOError. The runner
// must not call readNow.
func (p *replica) readNow(r mirror.Range) ([]store.Message, error) {
	return p.awaitRead(func(done func([]store.Message, error)) { p.local.read(r, frameMax, untilIOError(done)) })
}

// readEachNow is like readNow, for the entries with the given indexes, which are ascending.
func (p *replica) readEachNow(entries []mirror.Index) ([]store.Message, error) {
	indexes := numbersOf(entries)
	return p.awaitRead(func(done func([]store.Message, error)) {
		p.local.readEach(indexes, fetchMax, untilIOError(done))
	})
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
