package auth

// An Entry is a part of a Store: a User, a PermissionEntry, a TopicPermissionEntry or an AccessKey.
type Entry interface {
	id() entryID
}

// An entryID is the key of an entry.
type entryID struct {
	kind                  byte
	user, vhost, exchange string
	key                   string // the id of an access key
}

func (u User) id() entryID                 { return entryID{kind: 'u', user: u.Name} }
func (p PermissionEntry) id() entryID      { return entryID{'p', p.User, p.Vhost, "", ""} }
func (p TopicPermissionEntry) id() entryID { return entryID{'t', p.User, p.Vhost, p.Exchange, ""} }
func (k AccessKey) id() entryID            { return entryID{kind: 'k', key: k.ID} }

// RequiredVhost returns the vhost that must exist when a change puts e, if there is one.
func RequiredVhost(e Entry) (vhost string, ok bool) {
	if k, ok := e.(AccessKey); ok {
		return k.VHost, true
	}
	return e.id().vhost, e.id().kind == 'p'
}

// Entries returns all users, and then all that belongs to them.
func (s *Store) Entries() (out []Entry) {
	for _, u := range s.Users() {
		out = append(out, u)
	}
	for _, p := range s.Permissions() {
		out = append(out, p)
	}
	for _, p := range s.TopicPermissions() {
		out = append(out, p)
	}
	for _, k := range s.AccessKeys() {
		out = append(out, k)
	}
	return out
}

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
	next := newSnapshot()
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
	if k, ok := e.(AccessKey); ok {
		if err := n.checkKey(k); err != nil {
			return err
		}
		n.keys[k.ID] = &heldKey{AccessKey: k}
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
