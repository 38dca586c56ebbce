package auth

import (
	"errors"
	"maps"
	"slices"
)

// A Proposer records a change of users and permissions, and calls Store.Apply for the change on every node. was
// contains the entries that the change replaces or deletes. Of the entries in gone only the names matter.
type Proposer func(was, put, gone []Entry) error

// ErrChanged means that the change must be recomputed from the current entries.
var ErrChanged = errors.New("users or permissions were changed at the same time")

// SetProposer sends all changes, except those of Update, to f instead of applying them at once. Call SetProposer before
// the first change. Without a Proposer, changes must not be concurrent.
func (s *Store) SetProposer(f Proposer) { s.propose = f }

// Apply applies a change. If the entries that it replaces are not those in was, it does nothing and returns ErrChanged.
func (s *Store) Apply(was, put, gone []Entry) error {
	return s.Update(func(d *Draft) error {
		expected := make(map[entryID]Entry, len(was))
		for _, e := range was {
			expected[e.id()] = e
		}
		for _, e := range slices.Concat(put, gone) {
			if !sameEntry(d.Now(e), expected[e.id()]) {
				return ErrChanged
			}
		}
		for _, e := range gone {
			d.delete(e)
		}
		for _, e := range put {
			if err := d.Set(e); err != nil {
				return err
			}
		}
		return nil
	})
}

func sameEntry(a, b Entry) bool {
	u, ok := a.(User)
	v, both := b.(User)
	if !ok || !both {
		return a == b
	}
	return u.PasswordHash == v.PasswordHash && u.Hashing == v.Hashing && u.SCRAMKeys == v.SCRAMKeys &&
		slices.Equal(u.Tags, v.Tags) && maps.Equal(u.Limits, v.Limits)
}

// change proposes the entries that edit derives from the current snapshot, which it must not modify. It calls edit
// again if another change has replaced one of these entries meanwhile.
func (s *Store) change(edit func(*snapshot) (put, gone []Entry, err error)) error {
	for {
		now := s.snap.Load()
		put, gone, err := edit(now)
		if err != nil || len(put)+len(gone) == 0 {
			return err
		}
		var was []Entry
		for _, e := range slices.Concat(put, gone) {
			if old := now.entry(e.id()); old != nil {
				was = append(was, old)
			}
		}
		if err := s.propose(was, put, gone); !errors.Is(err, ErrChanged) {
			return err
		}
	}
}

// entry returns the entry with the given key, nil if there is none.
func (n *snapshot) entry(id entryID) Entry {
	if id.kind == 'u' {
		if u := n.users[id.user]; u != nil {
			return *u
		}
		return nil
	}
	if k := n.keys[id.key]; k != nil {
		return k.AccessKey
	}
	g := n.grants[grantKey{id.user, id.vhost}]
	switch {
	case g == nil:
	case id.kind == 'p' && g.open:
		return PermissionEntry{id.user, id.vhost, g.as}
	case id.kind == 't':
		if t, ok := g.topics[id.exchange]; ok {
			return TopicPermissionEntry{id.user, id.vhost, id.exchange, t.as}
		}
	}
	return nil
}
