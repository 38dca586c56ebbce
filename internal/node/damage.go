package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/mirror/replica"
)

// damageFile is the file in the data folder with the entries of integrity.Recorder. A reset keeps it: only an operator
// who has seen a loss dismisses it.
const damageFile = "damage.json"

// openIncidents reads the damage and the losses that earlier processes have recorded.
func (n *Node) openIncidents() error {
	name := filepath.Join(n.Settings().DataDir, damageFile)
	saved, err := n.machine.Disk.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the record of damage and losses: %w", err)
	}
	n.incidents = integrity.New(n.log, saved, func(data []byte) error {
		return machine.WriteFile(n.machine.Disk, name, data)
	})
	return nil
}

// closeIncidents saves what was recorded last. Nothing reports any more.
func (n *Node) closeIncidents() {
	if n.incidents == nil {
		return
	}
	if err := n.incidents.Close(); err != nil {
		n.log.Error("the record of damage and losses is not saved", "error", err)
	}
}

// damaged reports a fault of the message log. An unreadable message is not lost yet: another node may have it, and
// otherwise its queue reports the loss. In a cluster the mirrors decide whether a queue's missing messages are lost.
func (n *Node) damaged(d store.Damage) {
	in := integrity.Incident{Kind: integrity.Found, Cause: "unreadable on disk", Inexact: d.Inexact, Err: d.Err}
	if b := n.owners.Load(); b != nil && d.Known && d.Messages > 0 {
		in.Subject, in.Messages = b.OwnerOf(d.Queue), int64(d.Messages)
	}
	in.File = cmp.Or(in.File, d.File)
	if d.Inexact || !d.Known {
		in.Cause = "missing on disk"
	}
	n.incidents.Record(in)
	n.wasDamaged.Store(true)
	in.Kind = integrity.Lost
	switch m := n.member.Load(); {
	case !d.Known && (m == nil || m.hasOnlyCopies()):
		n.incidents.Record(in)
	case d.Inexact && m == nil:
		n.incidents.Record(in)
	}
}

// settleMissing settles the missing messages of a standalone node, so that the next start does not count them again. A
// quarantined log keeps its missing numbers: the log may be from a cluster, and then only these numbers show that it
// may have lost an epoch mark.
func (n *Node) settleMissing(damage []store.Damage) {
	if n.member.Load() != nil {
		return
	}
	n.incidents.Sync()
	for _, d := range damage {
		if q := n.store.Find(d.Queue); q != nil && d.Known && d.Inexact && !n.broker.IsQuarantined(d.Queue) {
			q.AcceptLoss()
		}
	}
}

// hasOnlyCopies reports whether this node may have a durable queue without mirrors. Mirrors notice what a copy lacks.
func (m *member) hasOnlyCopies() bool {
	g := m.running()
	return g == nil || slices.ContainsFunc(m.replicas.Groups(), func(id group) bool {
		d := g.Decision(id)
		if d == nil || d.Policy.Transient {
			return false
		}
		return !d.Shared || slices.Equal(d.KnownCopies(), []mirror.NodeID{m.self().Node})
	})
}

// report is replica.Options.Report.
func (m *member) report(what replica.Incident) {
	in := integrity.Incident{
		Subject: m.broker.OwnerOf(uint64(what.Queue)), Messages: int64(what.Messages), Inexact: what.Inexact,
	}
	switch what.Kind {
	case replica.Found:
		in.Kind, in.Cause = integrity.Found, "unreadable on disk"
	case replica.Repaired:
		in.Kind, in.Cause = integrity.Repaired, "copied from another node"
	case replica.Lost:
		in.Kind, in.Cause = integrity.Lost, "no node has a readable copy"
	case replica.Diverged:
		in.Kind = integrity.Diverged
	case replica.InDoubt:
		in.Kind = integrity.InDoubt
	}
	if in.Kind == integrity.Repaired || in.Messages > 0 {
		m.node.incidents.Record(in)
	}
}
