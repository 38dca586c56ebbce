package backups

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// readRestore reads a wire.Restore.
func readRestore(r *rest.Request) (*definitions.Document, *wire.Restore, error) {
	var restore wire.Restore
	if err := readJSON(r, &restore); err != nil {
		return nil, nil, err
	}
	// The records reach the log without passing the gates of their features.
	backup := versions.Feature{Name: "the backup", Version: restore.ClusterVersion}
	if backup.Version > versions.Newest() {
		return nil, nil, rest.BadRequest("the backup has cluster version %d: it needs a later release of Warren",
			backup.Version)
	}
	if err := r.Broker().Gate().Require(backup); err != nil {
		return nil, nil, err
	}
	doc, err := definitions.Parse(restore.Definitions)
	if err == nil {
		err = errors.Join(doc.Skipped...)
	}
	if err != nil {
		return nil, nil, rest.BadRequest("%v", err)
	}
	for i, l := range restore.Logs {
		restore.Logs[i].Owner = mapNames(l.Owner, definitions.Unescape)
	}
	return doc.MapStrings(definitions.Unescape), &restore, nil
}

// numberParam returns a parameter of the path that is a number.
func numberParam(r *rest.Request, name string) (uint64, error) {
	n, err := strconv.ParseUint(r.Param(name), 10, 64)
	if err != nil {
		return 0, rest.BadRequest("the %s is not a number", name)
	}
	return n, nil
}

// beginRestore takes a wire.Restore, and responds with the wire.Plan. With dry_run=true it changes nothing.
func beginRestore(r *rest.Request) error {
	doc, restore, err := readRestore(r)
	if err != nil {
		return err
	}
	if err := chooseNodes(r, restore.Logs); err != nil {
		return err
	}
	begin := transfer.BeginRestore
	if r.QueryBool("dry_run") {
		begin = transfer.PlanRestore
	}
	plan, err := begin(r.Broker(), doc, restore.Logs)
	if err != nil {
		return err
	}
	for i, l := range plan.Logs {
		plan.Logs[i].Owner = mapNames(l.Owner, definitions.Escape)
		if c := r.Cluster(); c != nil && l.Into != 0 { // only the leader can read the messages that wait
			plan.Logs[i].Node = cmp.Or(c.Copies(l.Into).Leader, l.Node)
		}
	}
	for _, owners := range [][]wire.Owner{plan.Existing, plan.Unused} {
		for i, o := range owners {
			owners[i] = mapNames(o, definitions.Escape)
		}
	}
	return r.WriteValue(plan)
}

// chooseNodes gives each log the running disk node that leads the fewest queues. The cluster moves a queue afterwards
// if its policy names other nodes.
func chooseNodes(r *rest.Request, logs []wire.Log) error {
	nodes := []rest.ClusterNode{{Name: r.Node()}}
	if c := r.Cluster(); c != nil {
		nodes = slices.DeleteFunc(c.Nodes(), func(n rest.ClusterNode) bool {
			return n.Type != "disc" || !n.Running || !n.Lease || n.Draining
		})
	}
	if len(nodes) == 0 {
		return rest.NewError(http.StatusServiceUnavailable, "unavailable", "no disk node runs and takes queues")
	}
	for i := range logs {
		slices.SortStableFunc(nodes, func(a, b rest.ClusterNode) int { return cmp.Compare(a.Leads, b.Leads) })
		logs[i].Node = nodes[0].Name
		nodes[0].Leads++
	}
	return nil
}

// uploadRecords takes the next records of a log.
func uploadRecords(r *rest.Request) error {
	id, badID := numberParam(r, "id")
	log, badLog := numberParam(r, "log")
	if err := cmp.Or(badID, badLog); err != nil {
		return err
	}
	return r.NoContentUnless(transfer.UploadRecords(r.Broker(), id, log, r.Body))
}

// sealsAtOnce is the number of logs that share a sync of the disk.
const sealsAtOnce = 256

// sealUploads takes a list of wire.Seal.
func sealUploads(r *rest.Request) error {
	var seals []wire.Seal
	id, badID := numberParam(r, "id")
	if err := cmp.Or(badID, readJSON(r, &seals)); err != nil {
		return err
	}
	var all errgroup.Group
	all.SetLimit(sealsAtOnce)
	for i := range seals {
		all.Go(func() error { return transfer.SealUpload(r.Broker(), id, &seals[i]) })
	}
	return r.NoContentUnless(all.Wait())
}

// mergeUpload takes a wire.Merge, and responds with wire.Merged.
func (api *API) mergeUpload(r *rest.Request) error {
	var m wire.Merge
	id, badID := numberParam(r, "id")
	if err := cmp.Or(badID, readJSON(r, &m)); err != nil {
		return err
	}
	m.Log.Owner = mapNames(m.Log.Owner, definitions.Unescape)
	for i := range m.Queues {
		q := &m.Queues[i]
		q.Name, q.InBackup = definitions.Unescape(q.Name), definitions.Unescape(q.InBackup)
	}
	ctx, stop := r.UntilStopped()
	defer stop()
	merged, err := transfer.MergeUpload(ctx, r.Broker(), id, &m, api.Mergers)
	if err != nil {
		return err
	}
	return r.WriteValue(merged)
}

func renewRestore(r *rest.Request) error {
	id, err := numberParam(r, "id")
	if err != nil {
		return err
	}
	return r.NoContentUnless(transfer.RenewRestore(r.Broker(), id))
}

// commitRestore takes the wire.Restore again, with the logs of the plan.
func commitRestore(r *rest.Request) error {
	id, badID := numberParam(r, "id")
	doc, restore, badBody := readRestore(r)
	if err := cmp.Or(badID, badBody); err != nil {
		return err
	}
	return r.NoContentUnless(transfer.CommitRestore(r.Broker(), id, doc, restore, r.User.UserName))
}

func cancelRestore(r *rest.Request) error {
	id, err := numberParam(r, "id")
	if err != nil {
		return err
	}
	r.Broker().EndRestore(id)
	return r.NoContent()
}

// syncRestored takes a list of the numbers of restored logs, and responds with wire.Syncing. It starts the copying for
// mirrors whose ha-sync-mode is manual.
func syncRestored(r *rest.Request) error {
	var logs []uint64
	if err := readJSON(r, &logs); err != nil {
		return err
	}
	var syncing wire.Syncing
	c := r.Cluster()
	for _, log := range logs {
		if c == nil {
			break
		}
		at := c.Copies(log)
		lacks := func(node string) bool { return !slices.Contains(at.InSync, node) }
		switch {
		case at.Epoch == 0: // the queue is deleted
		case at.State() == "down":
			syncing.Down = append(syncing.Down, log)
		case slices.ContainsFunc(at.Running(at.Mirrors), lacks):
			syncing.Logs++
			c.Synchronise(r.Context(), log, true) // after an error the client asks again
		}
	}
	return r.WriteValue(syncing)
}
