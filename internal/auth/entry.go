package auth

// An Entry is a part of a Store: a User, a PermissionEntry or a TopicPermissionEntry.
type Entry interface {
	id() entryID
}

// An entryID is the key of an entry.
type entryID struct {
	kind                  byte
	user, vhost, exchange string
}

func (u User) id() entryID                 { return entryID{kind: 'u', user: u.Name} }
func (p PermissionEntry) id() entryID      { return entryID{'p', p.User, p.Vhost, ""} }
func (p TopicPermissionEntry) id() entryID { return entryID{'t', p.User, p.Vhost, p.Exchange} }

// entries returns the entries that g consists of.
func (g *grant) entries(at grantKey) (out []Entry) {
	if g.open {
		out = append(out, PermissionEntry{at.user, at.vhost, g.as})
	}
	for x, t := range g.topics {
		out = append(out, TopicPermissionEntry{at.user, at.vhost, x, t.as})
	}
	return out
}

// Restore fills a new Store with entries, users before their permissions. Call it once, before the first login.
func (s *Store) Restore(entries ...Entry) error {
	next := &snapshot{users: map[string]*User{}, grants: map[grantKey]*grant{}, longer: new(longerNames)}
	for _, e := range entries {
		if err := next.restore(e); err != nil {
			return err
		}
	}
	s.snap.Store(next)
	return nil
}

// restore adds e to a snapshot that is not published yet.
func (n *snapshot) restore(e Entry) error {
	if u, ok := e.(User); ok {
		if err := u.parseHash(); err != nil {
			return err
		}
		n.users[u.Name] = &u
		return nil
	}
	at := grantKey{e.id().user, e.id().vhost}
	if n.users[at.user] == nil {
		return &NoUserError{at.user}
	}
	g := n.grants[at]
	if g == nil {
		g = &grant{topics: make(map[string]topicGrant)}
	}
	switch e := e.(type) {
	case PermissionEntry:
		may, err := e.compile()
		if err != nil {
			return err
		}
		g.open, g.as, g.may = true, e.Permission, may
	case TopicPermissionEntry:
		may, err := e.compile()
		if err != nil {
			return err
		}
		g.topics[e.Exchange] = topicGrant{as: e.TopicPermission, may: may}
	}
	n.grants[at] = g
	return nil
}
