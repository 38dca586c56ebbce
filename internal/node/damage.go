package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/mirror"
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
// otherwise its queue reports the loss. The same applies to missing messages.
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
	unopened := d.Inexact && n.broker != nil && n.broker.Logs.IsQuarantined(d.Queue) // no queue opens that log
	if m := n.member.Load(); unopened || !d.Known && (m == nil || m.hasOnlyCopies()) {
		in.Kind = integrity.Lost
		n.incidents.Record(in)
	}
}

// hasOnlyCopies reports whether this node may have a durable queue without mirrors. Mirrors notice what a copy lacks.
func (m *member) hasOnlyCopies() bool {
	g := m.running()
	return g == nil || slices.ContainsFunc(m.replicas.Groups(), func(id group) bool {
		d := g.Decision(id)
		return d != nil && !d.Policy.Transient &&
			(!d.Shared || slices.Equal(d.KnownCopies(), []mirror.NodeID{m.self().Node}))
	})
}

// report is replica.Options.Report.
func (m *member) report(q group, kind integrity.Kind, entries int) {
	causes := map[integrity.Kind]string{
		integrity.Found: "unreadable on disk", integrity.Repaired: "copied from another node",
	}
	if kind == integrity.Repaired || entries > 0 {
		m.node.incidents.Record(integrity.Incident{
			Kind: kind, Subject: m.broker.OwnerOf(uint64(q)), Messages: int64(entries), Cause: causes[kind],
		})
	}
}

// stops returns the source for integrity.Recorder.WatchStops.
func (n *Node) stops(s *store.Store, b *broker.Broker) func() []integrity.Stop {
	return func() (list []integrity.Stop) {
		for _, log := range s.Stalled() {
			list = append(list, integrity.Stop{Subject: b.OwnerOf(log), Cause: integrity.BadBlock})
		}
		if m := n.member.Load(); m != nil && m.running() != nil {
			for _, x := range m.replicas.Stopped() {
				stop := integrity.Stop{Subject: b.OwnerOf(uint64(x.Queue)), Cause: x.Cause}
				if x.Cause == integrity.Contradiction {
					stop.Peer = m.nodes.name(x.Node)
				}
				list = append(list, stop)
			}
		}
		return list
	}
}

// DescribeCopies implements rest.Cluster.
func (m *member) DescribeCopies(ctx context.Context, q uint64) (list []rest.Copy, err error) {
	d, infos, err := m.group.LogInfos(ctx, group(q))
	if err != nil {
		return nil, err
	}
	nodes := slices.Concat(d.PossibleCopies(), d.KnownCopies())
	slices.Sort(nodes)
	for _, n := range slices.Compact(nodes) {
		c := rest.Copy{Node: m.nodes.name(n), State: "down", Leader: n == d.Leader.Node}
		if i := slices.IndexFunc(infos, func(p mirror.LogInfo) bool { return p.Member.Node == n }); i >= 0 {
			p := &infos[i]
			c.State, c.Records, c.LastEpoch, c.LastIndex = "intact", p.Live, uint64(p.End().Run.Epoch), uint64(p.Last)
			if p.Named {
				c.State = "repairable"
			} else if p.Damaged {
				c.State = "incomplete"
			}
		}
		list = append(list, c)
	}
	return list, nil
}

// ChooseCopy implements rest.Cluster.
func (m *member) ChooseCopy(ctx context.Context, q uint64, name string) error {
	n, err := m.named(name)
	if err == nil {
		err = m.broker.Gate().Require(versions.EntryIDs)
	}
	if err == nil {
		err = m.group.ChooseCopy(ctx, group(q), n.Number)
	}
	if err == nil {
		m.log.Warn("copy of a queue chosen by an operator", append(m.broker.OwnerOf(q).Attrs(), "node", name)...)
	}
	return err
}
