package auth

import "maps"

// A Draft is a snapshot of users and permissions under construction. It is for several changes that take effect at
// once, possibly together with changes elsewhere.
type Draft struct {
	next   snapshot
	cloned bool
	put    []Entry
}

// Update calls f with a Draft, and publishes the Draft if f returns nil.
func (s *Store) Update(f func(*Draft) error) error {
	d := &Draft{next: *s.snap.Load()}
	if err := f(d); err != nil {
		return err
	}
	s.snap.Store(&d.next)
	return nil
}

// DryRun calls f with a Draft that is never published.
func (s *Store) DryRun(f func(*Draft) error) error { return f(&Draft{next: *s.snap.Load()}) }

// Entries returns the entries that were put.
func (d *Draft) Entries() []Entry { return d.put }

func (d *Draft) clone() {
	if !d.cloned {
		d.next.users, d.next.grants = maps.Clone(d.next.users), maps.Clone(d.next.grants)
		d.next.keys, d.next.longer, d.cloned = maps.Clone(d.next.keys), new(longerNames), true
	}
}

// User returns the user of that name.
func (d *Draft) User(name string) (User, bool) {
	if u := d.next.users[name]; u != nil {
		return *u, true
	}
	return User{}, false
}

// Put adds e, or replaces the entry with the same key. A user without limits keeps the existing ones. The error is
// about an invalid e.
func (d *Draft) Put(e Entry) error {
	if u, ok := e.(User); ok {
		e = u.inherit(d.next.users[u.Name])
	}
	return d.Set(e)
}

// Set does the same as Put, but takes over nothing from an existing user.
func (d *Draft) Set(e Entry) error {
	d.clone()
	if _, ok := e.(User); !ok {
		at := grantKey{e.id().user, e.id().vhost}
		if old := d.next.grants[at]; old != nil {
			g := *old
			g.topics = maps.Clone(g.topics)
			if g.topics == nil {
				g.topics = make(map[string]topicGrant)
			}
			d.next.grants[at] = &g
		}
	}
	if err := d.next.restore(e); err != nil {
		return err
	}
	d.put = append(d.put, e)
	return nil
}

// Now returns the entry with the same key as e, nil if there is none.
func (d *Draft) Now(e Entry) Entry { return d.next.entry(e.id()) }

// delete removes the entry with the same key as e, if it exists. A user's permissions and keys are removed too.
func (d *Draft) delete(e Entry) {
	d.clone()
	id := e.id()
	if id.kind == 'u' {
		maps.DeleteFunc(d.next.grants, func(at grantKey, _ *grant) bool { return at.user == id.user })
		maps.DeleteFunc(d.next.keys, func(_ string, k *heldKey) bool { return k.User == id.user })
		delete(d.next.users, id.user)
	} else if id.kind == 'k' {
		delete(d.next.keys, id.key)
	} else if old := d.next.grants[grantKey{id.user, id.vhost}]; old != nil {
		g := *old
		if id.kind == 'p' {
			g.open, g.as, g.may = false, Permission{}, [operations]pattern{}
		} else {
			g.topics = maps.Clone(g.topics)
			delete(g.topics, id.exchange)
		}
		d.next.grants[grantKey{id.user, id.vhost}] = &g
		if !g.open && len(g.topics) == 0 {
			delete(d.next.grants, grantKey{id.user, id.vhost})
		}
	}
}

// DeleteVhost removes all permissions and access keys in a vhost.
func (d *Draft) DeleteVhost(vhost string) {
	d.clone()
	maps.DeleteFunc(d.next.grants, func(at grantKey, _ *grant) bool { return at.vhost == vhost })
	maps.DeleteFunc(d.next.keys, func(_ string, k *heldKey) bool { return k.VHost == vhost })
}
