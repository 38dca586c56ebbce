package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/store"
)

// damageFile is the file in the data folder with the entries of integrity.Recorder. A reset keeps it: only an operator
// who has seen a loss dismisses it.
const damageFile = "damage.json"

// openIncidents reads the damage and the losses that earlier processes have recorded.
func (n *Node) openIncidents() error {
	name := filepath.Join(n.Settings().DataDir, damageFile)
	saved, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the record of damage and losses: %w", err)
	}
	n.incidents = integrity.New(n.log, saved, func(data []byte) error { return cluster.WriteFile(name, data) })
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

// damaged reports records that are gone from the message log.
func (n *Node) damaged(d store.Damage) {
	in := integrity.Incident{Kind: integrity.Found, Cause: "records are missing or damaged", Err: d.Err}
	if b := n.owners.Load(); b != nil && d.Known {
		in.Subject, in.Messages = b.OwnerOf(d.Queue), int64(d.Messages)
	}
	in.File = d.File
	n.incidents.Record(in)
	// In a cluster the mirrors find out whether another node has the messages.
	if n.cfg.Cluster.Secret == "" && (!d.Known || d.Messages > 0) {
		in.Kind = integrity.Lost
		n.incidents.Record(in)
	}
}
