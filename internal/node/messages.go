package node

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// openMessages opens the message log, and also returns the damage that it found.
func (n *Node) openMessages() (*logs.Manager, []store.Damage, error) {
	opt := folder.StoreOptions(n.machine)
	opt.CommitDelay = time.Duration(n.cfg.CommitDelay) * time.Millisecond
	n.owners.Store(nil)
	opt.Alarm = n.diskAlarm
	opt.Synced = func(took time.Duration) { n.syncs.Add(took.Microseconds()) }
	dir := filepath.Join(n.cfg.DataDir, "messages")
	s, report, err := store.Open(n.machine.Disk, dir, opt)
	if err != nil {
		return nil, nil, fmt.Errorf("open the message log: %w", err)
	}
	n.store = s
	n.wiped = n.wiped || report.New
	// A node creates its message log before its definitions, so a new log beside definitions replaces a lost one.
	if report.New && folder.Exists(n.machine.Disk, n.cfg.DataDir, consensus.Folder) {
		err := fmt.Errorf("%w: the folder is gone or empty", store.ErrMissing)
		report.Damaged = append(report.Damaged, store.Damage{File: dir, Err: err})
	}
	n.closedBy = mirror.MemberOf(report.ClosedBy)
	if report.ManifestLost {
		n.log.Error("message log manifest lost: messages acknowledged long ago may reappear")
	}
	m := logs.New(s, n.cfg.CacheBytes)
	if err := m.UseCatalog(n.machine.Disk, folder.CatalogFile(n.cfg.DataDir)); err != nil {
		return nil, nil, fmt.Errorf("read the names of the queues in the message log: %w", err)
	}
	return m, report.Damaged, nil
}

// diskAlarm is called when writes begin to fail or to be slow, and when that is over. Publishers are blocked while the
// log cannot be written: see checkDisk.
func (n *Node) diskAlarm(a store.Alarm) {
	switch a.Kind {
	case store.AlarmSpace:
		n.full.Store(a.On)
	case store.AlarmFailed:
		n.failed.Store(a.On)
	case store.AlarmSlow:
		n.slow.Store(a.On)
	}
	if a.On {
		n.log.Error("disk alarm set", "alarm", a.Kind.String(), "error", a.Err)
	} else {
		n.log.Info("disk alarm cleared", "alarm", a.Kind.String())
	}
}
