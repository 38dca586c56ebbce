package auth

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

// A memory is a log that keeps entries as a database would, and can be set to refuse them.
type memory struct {
	entries map[entryID]Entry
	refuse  error
}

func (m *memory) Keep(put, gone []Entry) error {
	if m.refuse != nil {
		return m.refuse
	}
	for _, e := range gone {
		if m.entries[e.id()] == nil {
			return fmt.Errorf("%v is gone, which never was", e)
		}
		delete(m.entries, e.id())
	}
	for _, e := range put {
		m.entries[e.id()] = e
	}
	return nil
}

func (m *memory) deleteVhost(s *Store, vhost string) error {
	return s.Update(func(d *Draft) error {
		d.DeleteVhost(vhost)
		if m.refuse == nil {
			maps.DeleteFunc(m.entries, func(id entryID, _ Entry) bool { return id.vhost == vhost })
		}
		return m.refuse
	})
}

// restored returns a Store restored from m.
func (m *memory) restored(t *testing.T) *Store {
	t.Helper()
	s := New(config.Default())
	usersFirst := func(a, b Entry) int { return -cmp.Compare(a.id().kind, b.id().kind) }
	entries := slices.SortedFunc(maps.Values(m.entries), usersFirst)
	if err := s.Restore(entries...); err != nil {
		t.Fatal(err)
	}
	s.SetProposer(func(was, put, gone []Entry) error {
		if err := m.Keep(put, gone); err != nil {
			return err
		}
		return s.Apply(was, put, gone)
	})
	return s
}

func picture(s *Store) []any { return []any{s.Users(), s.Permissions(), s.TopicPermissions()} }

// TestChangesAreComplete checks after each change that a Store restored from the log equals the changed one.
func TestChangesAreComplete(t *testing.T) {
	m := &memory{entries: map[entryID]Entry{}}
	s := m.restored(t)
	x := "x"
	for i, change := range []func() error{
		func() error { return s.PutUser(User{Name: "u", Tags: []string{"monitoring"}}) },
		func() error { return s.PutUser(User{Name: "v"}) },
		func() error { return s.PutUser(User{Name: "u", PasswordHash: HashPassword("p")}) },
		func() error { return s.SetLimit("u", "max-channels", int64(3)) },
		func() error { return s.SetLimit("u", "max-connections", int64(-1)) },
		func() error { return s.ClearLimit("u", "max-channels") },
		func() error { return s.PutUser(User{Name: "u", PasswordHash: HashPassword("q")}) },
		func() error {
			return s.ChangeUser("u", func(u *User) { u.Name, u.PasswordHash, u.Tags = "other", "", []string{"t"} })
		},
		func() error { return s.SetPermission("u", "/", Permission{"a", "b", "c"}) },
		func() error { return s.SetPermission("u", "/", Permission{"a", "b", "d"}) },
		func() error { return s.SetPermission("u", "/", Permission{"a", "b", "d"}) },
		func() error { return s.SetPermission("v", "/", Permission{"a", "b", "c"}) },
		func() error { return s.SetPermission("v", "w", Permission{}) },
		func() error { return s.SetTopicPermission("u", "/", "x", TopicPermission{"w", "r"}) },
		func() error { return s.SetTopicPermission("u", "/", "y", TopicPermission{"w", "r"}) },
		func() error { return s.SetTopicPermission("u", "/", "y", TopicPermission{"w", "s"}) },
		func() error { return s.SetTopicPermission("v", "w", "y", TopicPermission{"w", "s"}) },
		func() error { return s.ClearTopicPermission("u", "/", &x) },
		func() error { return s.ClearTopicPermission("u", "/", &x) },
		func() error { return s.ClearPermission("u", "/") },
		func() error { return s.ClearTopicPermission("u", "/", nil) },
		func() error { return m.deleteVhost(s, "w") },
		func() error { _, err := s.DeleteUser("v"); return err },
		func() error { _, err := s.DeleteUser("v"); return err },
	} {
		if err := change(); err != nil {
			t.Fatalf("change %d: %v", i, err)
		}
		if got, want := picture(m.restored(t)), picture(s); !reflect.DeepEqual(got, want) {
			t.Fatalf("after change %d: restored %v\nwant %v", i, got, want)
		}
	}
	if len(m.entries) != 1 {
		t.Errorf("left are %v", m.entries)
	}
}

// TestRefusedChange checks that a change refused by the log has no effect.
func TestRefusedChange(t *testing.T) {
	m := &memory{entries: map[entryID]Entry{}}
	s := m.restored(t)
	err := errors.Join(s.PutUser(User{Name: "u"}), s.SetPermission("u", "/", Permission{"a", "b", "c"}))
	if err != nil {
		t.Fatal(err)
	}
	before := picture(s)
	m.refuse = errors.New("full")
	_, deleted := s.DeleteUser("u")
	for i, err := range []error{
		deleted, s.PutUser(User{Name: "v"}), s.SetPermission("u", "/", Permission{}), s.ClearPermission("u", "/"),
		s.SetTopicPermission("u", "/", "x", TopicPermission{}), m.deleteVhost(s, "/"),
	} {
		if err != m.refuse {
			t.Errorf("change %d: %v", i, err)
		}
	}
	if !reflect.DeepEqual(picture(s), before) {
		t.Errorf("%v became %v", before, picture(s))
	}
}

// TestRestoreRefuses checks that invalid entries are refused.
func TestRestoreRefuses(t *testing.T) {
	for _, entries := range [][]Entry{
		{User{Name: "u", PasswordHash: "%"}},
		{PermissionEntry{User: "nobody", Vhost: "/"}},
		{User{Name: "u"}, PermissionEntry{"u", "/", Permission{Read: "("}}},
		{User{Name: "u"}, TopicPermissionEntry{"u", "/", "x", TopicPermission{Read: "("}}},
	} {
		if err := New(config.Default()).Restore(entries...); err == nil {
			t.Errorf("%v is taken", entries)
		}
	}
}

// A change that is based on an outdated entry has no effect.
func TestOutdatedChange(t *testing.T) {
	s := New(config.Default())
	old, now := User{Name: "u"}, User{Name: "u", Tags: []string{"monitoring"}}
	if err := s.PutUser(now); err != nil {
		t.Fatal(err)
	}
	for _, was := range [][]Entry{nil, {old}} {
		if err := s.Apply(was, nil, []Entry{old}); err != ErrChanged || len(s.Users()) != 1 {
			t.Errorf("based on %v: %v, and there are %v", was, err, s.Users())
		}
	}
}
