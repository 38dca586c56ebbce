package groups

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A Backup has the offsets in the records of a coordinator's log. The zero Backup has none.
type Backup struct {
	groups  map[string]*savedGroup
	commits map[string][]GroupOffsets // by transactional id
}

type savedGroup struct {
	creator  string
	shared   bool
	offsets  map[string]Offset // by the name of the stream
	settings Settings
}

// Apply applies the body of the log's next record, and reports whether the record is valid.
func (b *Backup) Apply(body []byte) bool {
	var r record
	if json.Unmarshal(body, &r) != nil {
		return false
	}
	if t := r.Transaction; t != nil {
		container.Put(&b.commits, t.ID, nil)
		if t.Outcome() == chunk.Committed {
			b.commits[t.ID] = t.Offsets
		}
		return true
	}
	if r.Snapshot {
		delete(b.groups, r.Group.Name)
	}
	g := b.add(r.Group.Name, r.Group.Creator, r.Group.Offsets)
	g.shared = r.Group.Shared
	if r.Snapshot {
		g.settings = r.Group.Settings
	}
	return true
}

// add gives a group the offsets of which it has no later commit.
func (b *Backup) add(name, creator string, offsets []Offset) *savedGroup {
	g := b.groups[name]
	if g == nil {
		g = &savedGroup{creator: creator, offsets: map[string]Offset{}}
		container.Put(&b.groups, name, g)
	}
	for _, o := range offsets {
		if g.offsets[o.Stream].Stamp <= o.Stamp {
			g.offsets[o.Stream] = o
		}
	}
	return g
}

// Requests returns a Restore for each group with settings, or with offsets in restored streams. restored returns the
// new name and number of a stream of the backup, or the number 0. others is the number of the offsets in other streams.
func (b *Backup) Requests(restored func(stream string) (string, uint64)) (requests []*Request, others int) {
	for _, list := range b.commits {
		for _, some := range list {
			b.add(some.Group, some.Caller.User, some.Offsets)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.groups)) {
		g := b.groups[name]
		r := &Request{Operation: Restore, Group: name, Caller: Caller{g.creator, true}, Shared: g.shared}
		r.Settings = g.settings
		for _, o := range g.offsets {
			o.Stream, o.Number = restored(o.Stream)
			o.Log, o.Stamp = 0, 0
			if o.Number == 0 {
				others++
			} else {
				r.Offsets = append(r.Offsets, o)
			}
		}
		if r.Offsets != nil || r.Settings != nil {
			requests = append(requests, r)
		}
	}
	return requests, others
}

// restore gives g the offsets and the settings of r that it lacks, whatever its members are doing.
func (x *engine) restore(g *group, r *Request) Code {
	r.Offsets = slices.DeleteFunc(r.Offsets, func(o Offset) bool {
		_, known := g.offsets[o.Number]
		return known
	})
	code := x.admit(g, r)
	if code == OK {
		g.settings = r.Settings.With(g.settings)
		for _, o := range r.Offsets {
			g.setOffset(o)
		}
	}
	return code
}

const (
	groupsAtOnce  = 64 // that share a sync of the disk
	mergeAttempts = 3  // for a group; a new leader refuses the writes that its predecessor may have had
)

// Merge is the transfer.Merger for the log of a coordinator. It restores the offsets in the restored streams.
func Merge(_ context.Context, m *transfer.Merge) error {
	if m.Messages {
		return nil
	}
	backup := Backup{}
	if err := m.Read(backup.Apply); err != nil {
		return err
	}
	requests, others := backup.Requests(func(stream string) (string, uint64) {
		return m.Restored[stream].Name, m.Restored[stream].Number
	})
	if m.Partial {
		requests = slices.DeleteFunc(requests, func(r *Request) bool { return r.Offsets == nil })
	} else {
		m.LeaveOut(others, "committed offsets", "their streams are not restored")
	}
	var mu sync.Mutex // guards m
	var all errgroup.Group
	all.SetLimit(groupsAtOnce)
	for _, r := range requests {
		all.Go(func() error { // ends with the coordinator's answers, or with their timeouts
			for range mergeAttempts {
				switch coordinate(m.VHost, r).Code {
				case OK:
					return nil
				case GroupFull:
					mu.Lock()
					defer mu.Unlock()
					m.LeaveOut(len(r.Offsets), "committed offsets", fmt.Sprintf("the group '%s' has no room", r.Group))
					return nil
				}
			}
			return fmt.Errorf("the offsets of the group '%s' cannot be stored now", r.Group)
		})
	}
	return all.Wait()
}
