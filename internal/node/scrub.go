package node

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// healTimeout is how long a stop waits for the copy of files that were deleted while the node ran.
const healTimeout = 30 * time.Second

// newScrubber returns the application's scrubber, which does not run yet.
func (n *Node) newScrubber() *scrub.Scrubber {
	file := filepath.Join(n.cfg.DataDir, folder.ScrubFile)
	saved, _ := n.machine.Disk.ReadFile(file) // without it a new pass begins
	opt := scrub.Options{
		Store: n.store, Owner: n.broker.OwnerOf, Incidents: n.incidents, Log: n.log,
		Interval: n.cfg.ScrubInterval, Share: n.cfg.ScrubCPUPercent / 100, Damaged: n.wasDamaged.Swap(false),
		Definitions: n.scrubDefinitions, Quarantine: n.broker.Quarantine,
		Saved: saved, Save: func(data []byte) error { return machine.WriteFile(n.machine.Disk, file, data) },
	}
	if m := n.member.Load(); m != nil {
		opt.Cluster = m.ForScrubber()
	}
	return scrub.New(opt)
}

// scrubDefinitions is scrub.Options.Definitions.
func (n *Node) scrubDefinitions() error {
	err := n.VerifyDefinitions()
	if errors.Is(err, consensus.ErrCorrupt) {
		n.incidents.Record(integrity.Incident{
			Kind: integrity.Found, Subject: scrub.Definitions, Cause: "unreadable on disk", Err: err,
		})
	}
	return err
}

// stopScrubber ends the scrubber's work, which must precede the closing of the message log.
func (n *Node) stopScrubber() {
	ctx, cancel := context.WithTimeout(context.Background(), healTimeout)
	defer cancel()
	n.scrubber.Swap(nil).Close(ctx)
}
