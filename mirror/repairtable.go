package mirror

import "slices"

// A repair has one form: fetch the entry with this epoch and index from any node, and write it to a new place. The
// table below decides what a node does about an entry that it cannot read. docs/design/reliability.md prints the table,
// and docs/design/spec/Repair.tla checks it.

// A Holding is what a copy has of an entry.
type Holding uint8

// The values are sent between nodes. Release 0.1.0 sends only Unreadable, for any entry that it does not supply.
const (
	Unreadable Holding = iota // a live record with a wrong checksum
	Gone                      // a fault has taken the record, or its settlement
	Settled                   // the copy has had the entry, and has settled it
	Absent                    // the copy has never had the entry
	Unknown                   // the disk returns an error, or the node does not answer
	Intact                    // a readable record, which may be a loss record
	holdings
)

// Holdings is a set of Holding: bit h stands for h.
type Holdings uint8

// With returns the set with h.
func (s Holdings) With(h Holding) Holdings { return s | 1<<h }

// A Case is what a node knows about an entry that it cannot read.
type Case struct {
	Here   Holding  // Unreadable, Gone or Unknown
	Leads  bool     // this node leads the queue
	Others Holdings // of all other nodes that may have a copy; Unknown for a node that has not answered
	Leader Holdings // the leader's part of Others; empty if there is no other leader
}

// A Remedy is what a node does about an entry that it cannot read.
type Remedy uint8

const (
	Wait  Remedy = iota // ask again later
	Fetch               // write another node's record to a new place
	Drop                // settle the entry
	Lose                // write a loss record in place of the entry
)

// A repairRule applies to the cases that satisfy all its conditions. An empty set is no condition.
type repairRule struct {
	here   Holdings // has Case.Here
	leads  bool
	some   Holdings // shares an element with Case.Others
	leader Holdings // shares an element with Case.Leader
	remedy Remedy
}

// repairTable has the rules in order. The first rule that applies decides.
var repairTable = [...]repairRule{
	{some: 1 << Intact, remedy: Fetch},
	{here: 1 << Gone, some: 1 << Settled, remedy: Drop},
	{here: 1 << Unknown, remedy: Wait},
	{some: 1 << Unknown, remedy: Wait},
	{leads: true, remedy: Lose},
	{leader: 1 << Absent, remedy: Lose},
	{remedy: Wait},
}

// rule returns the position of the rule that decides c.
func (c Case) rule() int {
	return slices.IndexFunc(repairTable[:], func(r repairRule) bool {
		return (r.here == 0 || r.here&(1<<c.Here) != 0) && (!r.leads || c.Leads) &&
			(r.some == 0 || r.some&c.Others != 0) && (r.leader == 0 || r.leader&c.Leader != 0)
	})
}

// Remedy decides c.
func (c Case) Remedy() Remedy { return repairTable[c.rule()].remedy }
