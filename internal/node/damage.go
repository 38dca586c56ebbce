package node

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// openIncidents reads the damage and the losses that earlier processes have recorded.
func (n *Node) openIncidents() error {
	name := filepath.Join(n.Settings().DataDir, folder.DamageFile)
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
	if m := n.member.Load(); unopened || !d.Known && (m == nil || m.HasOnlyCopies()) {
		in.Kind = integrity.Lost
		n.incidents.Record(in)
	}
}

// stops returns the source for integrity.Recorder.WatchStops.
func (n *Node) stops(s *store.Store, b *broker.Broker) func() []integrity.Stop {
	return func() (list []integrity.Stop) {
		for _, log := range s.Stalled() {
			list = append(list, integrity.Stop{Subject: b.OwnerOf(log), Cause: integrity.BadBlock})
		}
		if m := n.member.Load(); m != nil {
			list = append(list, m.Stopped()...)
		}
		return list
	}
}
