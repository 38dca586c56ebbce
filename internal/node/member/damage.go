package member

import (
	"context"
	"slices"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/mirror"
)

// HasOnlyCopies reports whether this node may have a durable queue without mirrors. Mirrors notice what a copy lacks.
func (m *Member) HasOnlyCopies() bool {
	g := m.running()
	return g == nil || slices.ContainsFunc(m.Replicas.Groups(), func(id group) bool {
		d := g.Decision(id)
		return d != nil && !d.Policy.Transient &&
			(!d.Replicated || slices.Equal(d.KnownCopies(), []mirror.NodeID{m.SelfMember().Node}))
	})
}

// report is replica.Options.Report.
func (m *Member) report(q group, kind integrity.Kind, entries int) {
	causes := map[integrity.Kind]string{
		integrity.Found: "unreadable on disk", integrity.Repaired: "copied from another node",
	}
	if kind == integrity.Repaired || entries > 0 {
		m.opt.Incidents.Record(integrity.Incident{
			Kind: kind, Subject: m.broker.OwnerOf(uint64(q)), Messages: int64(entries), Cause: causes[kind],
		})
	}
}

// DescribeCopies implements rest.Cluster.
func (m *Member) DescribeCopies(ctx context.Context, q uint64) (list []rest.Copy, err error) {
	d, infos, err := m.Group.LogInfos(ctx, group(q))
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
func (m *Member) ChooseCopy(ctx context.Context, q uint64, name string) error {
	n, err := m.named(name)
	if err == nil {
		err = m.broker.Gate().Require(versions.EntryIDs)
	}
	if err == nil {
		err = m.Group.ChooseCopy(ctx, group(q), n.Number)
	}
	if err == nil {
		m.log.Warn("copy of a queue chosen by an operator", append(m.broker.OwnerOf(q).Attrs(), "node", name)...)
	}
	return err
}

// Stopped returns the queues whose copies have stopped.
func (m *Member) Stopped() (list []integrity.Stop) {
	if m.running() == nil {
		return nil
	}
	for _, x := range m.Replicas.Stopped() {
		stop := integrity.Stop{Subject: m.broker.OwnerOf(uint64(x.Queue)), Cause: x.Cause}
		if x.Cause == integrity.Contradiction {
			stop.Peer = m.nodes.name(x.Node)
		}
		list = append(list, stop)
	}
	return list
}
