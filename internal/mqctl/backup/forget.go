package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/mqctl/backup/bucket"
)

// ForgetOptions choose the backups that Forget deletes.
type ForgetOptions struct {
	// KeepLast is the number of complete backups that stay, for each broker and Scope. Backups that are newer than the
	// oldest of these stay too. 0: all stay, apart from IDs.
	KeepLast int
	Like     *Manifest // if not nil, KeepLast deletes only backups of the same broker and Scope
	IDs      []string  // these are deleted in any case
	DryRun   bool
}

// A Forgotten is the result of Forget.
type Forgotten struct {
	IDs   []string // oldest first
	Bytes int64    // of the deleted blocks
}

// abandonedAfter is the time without a new block after which a backup that has not ended counts as killed.
const abandonedAfter = 6 * time.Hour

// Forget deletes backups, and all blocks that no backup needs. It deletes nothing if it cannot read the manifest of a
// backup that stays. After an error a second call completes the work.
func (r *Repository) Forget(ctx context.Context, o ForgetOptions) (*Forgotten, error) {
	ids, err := r.chooseForgotten(ctx, o)
	if err != nil {
		return nil, err
	}
	// A block that is written after this listing is safe. An earlier block has a marker or a manifest in the later
	// listings, unless nothing needs the block: a backup writes its marker first, and deletes its marker last.
	blocks, err := r.bucket.List(ctx, blockFolder)
	if err != nil {
		return nil, err
	}
	running, abandoned, err := r.runningBackups(ctx, blocks)
	if err != nil {
		return nil, err
	}
	remove := func(names []string) error {
		if o.DryRun {
			return nil
		}
		return r.deleteAll(ctx, names)
	}
	for _, id := range ids {
		abandoned = append(abandoned, manifestFolder+"/"+id)
	}
	if err := remove(abandoned); err != nil {
		return nil, err
	}
	needed, err := r.neededBlocks(ctx, ids)
	if err != nil {
		return nil, err
	}
	result := &Forgotten{IDs: ids}
	var garbage []string
	for _, b := range blocks {
		if id := idOf(blockName, b.Name); id != "" && !running[id] && !needed[b.Name] {
			garbage = append(garbage, b.Name)
			result.Bytes += b.Size
		}
	}
	return result, remove(garbage)
}

// chooseForgotten returns the ids of the backups to delete, oldest first.
func (r *Repository) chooseForgotten(ctx context.Context, o ForgetOptions) (ids []string, err error) {
	type backup struct {
		id       string
		series   series
		complete bool
	}
	var others []backup
	err = r.Each(ctx, func(id string, m *Manifest, err error) error {
		switch {
		case slices.Contains(o.IDs, id):
			ids = append(ids, id)
		case err != nil:
			return err
		case o.Like == nil || m.series() == o.Like.series():
			others = append(others, backup{id, m.series(), m.Summary().Complete})
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(o.IDs, func(id string) bool { return !slices.Contains(ids, id) }); i >= 0 {
		return nil, scopeError(fmt.Sprintf("there is no backup '%s'", o.IDs[i]))
	}
	newer := map[series]int{}
	for _, b := range slices.Backward(others) {
		if o.KeepLast > 0 && newer[b.series] >= o.KeepLast {
			ids = append(ids, b.id)
		} else if b.complete {
			newer[b.series]++
		}
	}
	slices.Sort(ids)
	return ids, nil
}

// runningBackups returns the ids of the backups that may be running, and the names of the objects that the killed
// backups have left, apart from blocks.
func (r *Repository) runningBackups(
	ctx context.Context, blocks []bucket.Object,
) (running map[string]bool, abandoned []string, err error) {
	markers, err := r.bucket.List(ctx, runningFolder)
	running = map[string]bool{}
	recent := map[string]bool{}
	for _, b := range blocks {
		if time.Since(b.Modified) < abandonedAfter {
			recent[idOf(blockName, b.Name)] = true
		}
	}
	for _, marker := range markers {
		switch id := idOf(markerName, marker.Name); {
		case id == "":
		case recent[id] || time.Since(marker.Modified) < abandonedAfter:
			running[id] = true
		default:
			abandoned = append(abandoned, marker.Name, manifestFolder+"/"+id+bucket.TemporarySuffix)
		}
	}
	return running, abandoned, err
}

// neededBlocks returns the names of the blocks of all backups but the forgotten backups. Another Forget may delete a
// manifest before it is read here, and a new backup may share its blocks. So only a listing without unread manifests
// ends the search.
func (r *Repository) neededBlocks(ctx context.Context, forgotten []string) (map[string]bool, error) {
	needed, done := map[string]bool{}, map[string]bool{}
	for _, id := range forgotten {
		done[id] = true
	}
	for {
		ids, err := r.IDs(ctx)
		ids = slices.DeleteFunc(ids, func(id string) bool { return done[id] })
		if err != nil || len(ids) == 0 {
			return needed, err
		}
		for _, id := range ids {
			done[id] = true
			m, err := r.Load(ctx, id)
			if errors.Is(err, errMissing) {
				continue
			} else if err != nil {
				return nil, err
			}
			for _, b := range m.blocks() {
				needed[b.Name] = true
			}
		}
	}
}

func (r *Repository) deleteAll(ctx context.Context, names []string) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(parallelObjects)
	for _, name := range names {
		all.Go(func() error { return r.bucket.Delete(ctx, name) })
	}
	return all.Wait()
}
