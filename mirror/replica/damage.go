package replica

import (
	"maps"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/mirror"
)

// A Stop says why a queue does not go on.
type Stop struct {
	Queue mirror.GroupID
	Cause integrity.StopCause
	Node  mirror.NodeID // with integrity.Contradiction: the node of the other copy
}

// Stopped returns the queues that damage keeps from going on, as far as this node knows, in any order.
func (r *Replicas) Stopped() (list []Stop) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.waits, func(_ mirror.GroupID, w wait) bool { return r.now()-w.at > 2*fetchTimeout })
	for id := range r.waits {
		list = append(list, Stop{Queue: id, Cause: integrity.AwaitedCopy})
	}
	return slices.AppendSeq(list, maps.Values(r.stops))
}

// noteStop is called after each event. It pauses a queue while its copies contradict each other, and keeps Stopped up
// to date.
func (p *replica) noteStop() {
	s := Stop{p.id, integrity.Contradiction, p.group.Contradicted()}
	stops := s.Node != 0
	if l := p.log; l != nil && l.contradicted.Load() != stops {
		l.contradicted.Store(stops)
		p.callHost(func() { p.r.opt.Host.Pause(p.id, false) })
		if stops {
			p.logError("queue stopped: its copies contradict each other. 'mqctl choose_copy' shows them")
		}
	}
	if p.group.Damage() == mirror.Unnamed && p.decision != nil && (p.decision.Leader.Node == 0 || p.log != nil) {
		s.Cause, stops = integrity.Incomplete, true
	}
	if stops || p.stopped {
		p.stopped = stops
		p.r.mu.Lock()
		defer p.r.mu.Unlock()
		delete(p.r.stops, p.id)
		if stops && p.r.replicas[p.id] == p {
			p.r.stops[p.id] = s
		}
	}
}

// missing returns the numbers that faults of the disk may have taken from the log.
func (lo *localLog) missing() (list []mirror.Gap) {
	if lo.disk == nil {
		return nil
	}
	for _, r := range lo.disk.Missing() {
		list = append(list, mirror.Gap(r))
	}
	return list
}

// marksOf converts a result of store.Queue.Marks.
func marksOf(found []store.Span) (marks []mirror.Mark) {
	for _, s := range found {
		run := mirror.Run{Epoch: mirror.Epoch(s.ID.Epoch), First: mirror.Index(s.ID.Index)}
		marks = append(marks, mirror.Mark{Number: s.From - 1, Run: run})
	}
	return marks
}

// judgeDamage returns the damage of a replicated log that has missing numbers, and its marks with the implied ones.
// inexact means that a live record after a gap does not say what it is.
func (p *replica) judgeDamage(
	marks []mirror.Mark, found []store.Span,
) (_ mirror.Damage, _ []mirror.Mark, inexact bool) {
	var spans []mirror.Span
	for i, m := range marksOf(found) {
		spans = append(spans, mirror.Span{Mark: m, To: found[i].To})
	}
	missing := p.local.missing()
	if p.r.opt.Store.StoresEntryIDs() && mirror.Names(marks, spans, missing) {
		return mirror.Missing, marks, false
	}
	for _, gap := range missing {
		next, live := p.local.storage.First(gap.To)
		if live && !slices.ContainsFunc(marks, func(m mirror.Mark) bool { return m.Number == next }) &&
			(len(found) == 0 || next < found[0].From) {
			inexact = true
		}
	}
	return mirror.Unnamed, mirror.WithImplied(marks, spans, missing), inexact
}

// acceptLoss appends a loss record for all missing numbers, because the log is about to lead in epoch e. The numbers
// stay missing until that record and the implied marks are durable.
func (p *replica) acceptLoss(e mirror.Epoch) {
	lo, atMost := &p.local, uint64(0)
	for _, gap := range lo.missing() {
		atMost += gap.To - gap.From + 1
	}
	var implied []store.Message
	for _, m := range lo.indexMap.Marks() {
		if first, _ := lo.storage.First(m.Number); first != m.Number {
			implied = append(implied, markRecord(m))
		}
	}
	last := lo.indexMap.Last() + 1
	p.append(e, last, []store.Message{store.LossRecord(uint64(last), atMost)})
	p.group.Accept(e)
	lo.storage.Sync(func(err error) {
		if err == nil {
			_, err = lo.disk.Rewrite(implied)
		}
		if err != nil {
			p.logError("damaged copy of a queue not repaired", "error", err)
			return
		}
		p.call(func() {
			for _, gap := range lo.missing() {
				lo.storage.Settle(gap.From, gap.To)
			}
			lo.dirty = true
		})
	})
}

// Losses implements queue.LossLog.
func (l *log) Losses() (list []store.LostRange) {
	lo := &l.p.local
	if _, direct := l.appender.(*directLog); direct && l.disk != nil {
		return l.disk.Losses()
	} else if direct {
		return nil
	}
	var timed []store.Timed
	l.replicated.Last() // Settle needs it
	l.p.call(func() {
		for _, gap := range lo.missing() {
			if lo.wasAlone { // the log has got its first mirror since the start
				list = append(list, store.LostRange{Range: store.Range(gap), AtMost: gap.To - gap.From + 1})
			}
		}
		if lo.loses {
			timed = lo.entries(lo.reader().Timed())
		}
	})
	for _, t := range timed {
		if t.Kind == store.KindLoss {
			l.each([]uint64{t.Seq}, func(m *store.Message) { list = append(list, m.LostRange()) })
		}
	}
	return list
}

// reportRebuilt is called when a mirror has caught up with its leader. If the mirror's log was damaged, its repair is
// complete.
func (p *replica) reportRebuilt() {
	if p.refills {
		p.refills = false
		n, _ := p.local.count(1, uint64(p.group.Last()))
		p.r.opt.Report(p.id, integrity.Repaired, n)
	}
}

// reportAbandoned applies mirror.Abandon. Abandoned entries are no incident, because any power cut under load leaves
// some.
func (p *replica) reportAbandoned(r mirror.Range) {
	n, _ := p.local.count(uint64(r.From), uint64(r.To))
	p.r.opt.Log.Info("messages written just before a crash discarded as unconfirmed: the other replicas lack them",
		append(p.r.opt.Describe(p.id), "messages", n)...)
}

// quarantine applies mirror.Quarantine. It retries until it succeeds, and the log keeps the entries until then.
func (p *replica) quarantine(e mirror.Epoch, r mirror.Range) {
	if p.quarantines {
		return // the end of the running attempt causes a new handshake
	}
	p.quarantines = true
	go func() { // ends with the copy, the replica or the node
		for ; p.call(func() {}); time.Sleep(repairAgain) {
			err := p.quarantineOnce(r)
			if err == nil {
				p.post(event{kind: quarantined, number: uint64(e)})
				return
			}
			p.logWarning("messages that the leader lacks not quarantined yet", "error", err)
		}
	}()
}

// quarantineOnce passes the live entries in rest to Options.Quarantine, and reports them. The runner must not call it.
func (p *replica) quarantineOnce(rest mirror.Range) error {
	n := 0
	err := p.r.opt.Quarantine(uint64(p.id), func() ([]store.Message, error) {
		list, err := p.awaitRead(func(done func([]store.Message, error)) { p.local.read(rest, frameMax, done) })
		if err == nil {
			list, err = store.CutAtIOError(list)
		}
		store.MarkLost(list)
		for i := range list {
			rest.From = mirror.Index(list[i].Seq) + 1
			if list[i].Kind != store.KindLoss {
				n++
			}
		}
		return list, err
	})
	if err == nil {
		p.r.opt.Report(p.id, integrity.Divergent, n)
	}
	return err
}

// awaitRead has the runner start a read, and waits for the result.
func (p *replica) awaitRead(start func(done store.ReadDone)) ([]store.Message, error) {
	return store.AwaitRead(func(done store.ReadDone) {
		if !p.call(func() { start(done) }) {
			done(nil, errClosed)
		}
	})
}

// exact reports whether the log is sure of the epoch and index of entry i.
func (p *replica) exact(i mirror.Index) bool {
	return !p.group.Inexact() || !slices.ContainsFunc(p.local.missing(), func(g mirror.Gap) bool {
		return g.From <= p.local.indexMap.Number(i)
	})
}
