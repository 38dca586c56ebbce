package mirror

// An election prefers the log that ends in the latest epoch. That rule is wrong for entries which a leader has
// inherited from an epoch before the previous epoch (figure 8 of the Raft paper). A leader in between may have had
// uncommitted entries at the same indexes. Those entries are truncated when the inherited entries are committed, but a
// snapshot of that leader's disk brings them back.
//
// So a leader commits inherited entries only after the decision has recorded the epochs that its log skips. An election
// ignores the entries of skipped epochs. Raft commits an empty entry of the new epoch instead. But an empty entry would
// need room on every disk before a queue could be drained.

// Epochs is the epochs from From to To, both included. The zero value is empty, because epochs begin at 1.
type Epochs struct{ From, To Epoch }

func (s Epochs) has(e Epoch) bool { return s.From <= e && e <= s.To }

// skips reports whether the leader's entry i may not be committed yet: an epoch lies between the entry's and the
// leader's, and the decision does not record that.
func (g *Group) skips(i Index) bool {
	previous := g.lead.epoch - 1
	return g.history.at(i) < previous && g.decision.Replicated && g.decision.Skipped.To != previous
}

// skipped returns the epochs that the decision must record for this leader. They replace the recorded epochs, so ok is
// false until all complete copies have the inherited entries.
func (g *Group) skipped() (s Epochs, ok bool) {
	l := g.lead
	if g.committed >= l.epochStart || !g.skips(l.epochStart) || g.replicated() < l.epochStart {
		return Epochs{}, false
	}
	return Epochs{g.history.at(l.epochStart) + 1, l.epoch - 1}, true
}

// ignoring returns p without the entries of skipped epochs at the end of its log.
func (p *LogInfo) ignoring(skipped Epochs) *LogInfo {
	q := *p
	for n := len(q.Runs) - 1; skipped.has(q.Runs[n].Epoch); n-- {
		q.Last = min(q.Last, q.Runs[n].First-1)
		if n == 0 { // the entries before are settled, and their epochs are forgotten
			q.Runs = []Run{{Epoch: skipped.From - 1}}
			break
		}
		q.Runs = q.Runs[:n]
	}
	return &q
}
