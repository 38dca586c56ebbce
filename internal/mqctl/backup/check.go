package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
)

// A Checked is the result of Check.
type Checked struct {
	Backups int
	Bytes   int64
	Damaged []*Damage // by file
}

// A Damage is an object that cannot be read.
type Damage struct {
	wire.Owner // zero for a manifest
	File       string
	Problem    string
	Records    uint64   // the most records that a backup needs from the object
	Backups    []string // the ids of the backups that need the object
}

// A blockUse is a block, with what all manifests say about it.
type blockUse struct {
	Damage
	block *Block
}

// Check reads all manifests, and once each block that they name. It writes nothing. An error means that Check could
// not tell, as with a wrong key.
func (r *Repository) Check(ctx context.Context, o Options) (*Checked, error) {
	result, uses := new(Checked), map[string]*blockUse{}
	var wrongKey error
	opened := false
	err := r.Each(ctx, func(id string, m *Manifest, err error) error {
		result.Backups++
		var object *ObjectError
		switch {
		case errors.Is(err, ErrNewerFormat):
			return err
		case errors.As(err, &object):
			if errors.Is(err, ErrKey) {
				wrongKey = err
			}
			damage := &Damage{File: object.Name, Problem: object.Err.Error(), Backups: []string{id}}
			result.Damaged = append(result.Damaged, damage)
			return nil
		}
		opened = true
		for l, b := range m.blocks() {
			u := uses[b.Name]
			if u == nil {
				u = &blockUse{Damage{Owner: l.Owner, File: b.Name}, b}
				uses[b.Name] = u
				result.Bytes += b.Size
				o.progress(b.Size, 0)
			}
			u.Records, u.Backups = max(u.Records, b.Live.Len()), append(u.Backups, id)
		}
		return nil
	})
	if err == nil && !opened {
		err = wrongKey
	}
	if err != nil {
		return nil, err
	}
	found, err := r.checkBlocks(ctx, uses, o)
	result.Damaged = append(result.Damaged, found...)
	slices.SortFunc(result.Damaged, func(a, b *Damage) int { return cmp.Compare(a.File, b.File) })
	return result, err
}

func (r *Repository) checkBlocks(ctx context.Context, uses map[string]*blockUse, o Options) ([]*Damage, error) {
	var found []*Damage
	var mu sync.Mutex // guards found
	all, reading := errgroup.WithContext(ctx)
	all.SetLimit(parallelObjects)
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		u := uses[name]
		all.Go(func() (err error) {
			buf := borrow()
			defer buffers.Put(buf)
			*buf, err = r.readLive(reading, u.block, *buf, func(*wire.Header, []byte) {})
			o.progress(0, u.block.Size)
			var object *ObjectError
			if !errors.As(err, &object) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			u.Problem, found = object.Err.Error(), append(found, &u.Damage)
			return nil
		})
	}
	if err := all.Wait(); err != nil || found == nil {
		return nil, err
	}
	// The block of a backup that was forgotten meanwhile is not damaged.
	ids, err := r.IDs(ctx)
	return slices.DeleteFunc(found, func(d *Damage) bool {
		d.Backups = slices.DeleteFunc(d.Backups, func(id string) bool { return !slices.Contains(ids, id) })
		return len(d.Backups) == 0
	}), err
}
