// Package auth decides who may log in, and what users may do. It has the broker's own users with their permissions, the
// SASL mechanisms, and the chain of back ends that are asked at a login. The back ends for LDAP, OAuth 2 and HTTP
// services are packages below it.
//
// A Store publishes an immutable snapshot of its users and permissions through an atomic pointer. Each change produces
// a new snapshot. Login returns a Session for the connection. The Session caches the results of its checks: results
// from the Store until the snapshot changes, and results from other back ends for some seconds. So a publish never
// takes a lock.
//
// A login asks the back ends of the chain in turn, on the connection's reader (chain.go). The back end that accepts the
// login returns an account, whose Rights answer later questions. A Session keeps each positive answer as a cached
// grant, which is renewed in the background (grants.go). Each request to a directory, a service or an issuer passes its
// Provider, a circuit breaker. All passwords pass one throttle, which delays logins after wrong passwords
// (throttle.go).
//
// internal/node creates the Store and opens its back ends. The protocols authenticate connections, and check
// permissions with their Sessions. Callers that manage users use the Store's Put, Set and Delete methods. Changes take
// effect through the log of definitions (see SetProposer). The package stores nothing on disk but the key of a single
// node's Keyring, and does not know which vhosts, queues or exchanges exist. Refusals and their texts are as in
// RabbitMQ, whose quirks are marked as such.
package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/definitions/parameter"
)

// A Store holds all users and permissions. Any goroutine may call its methods, but calls of Apply and Update must not
// overlap. The log of definitions ensures that (see SetProposer).
type Store struct {
	// Immutable:
	mechanisms []string
	anonymous  config.AnonymousLogin
	public     []config.AnonymousLogin // the logins of clients without a name, and the login that everybody knows
	certLogin  config.CertLogin
	propose    Proposer // see SetProposer
	backends   backends
	throttle   *throttle
	scram      scramState
	keyring    Keyring

	credentials atomic.Pointer[config.Credentials]

	loopback atomic.Pointer[[]string] // users that may log in only from this machine, sorted

	snap atomic.Pointer[snapshot]
}

// A snapshot does not change once it is published.
type snapshot struct {
	users  map[string]*User
	grants map[grantKey]*grant
	keys   map[string]*heldKey // by id
	longer *longerNames
}

func newSnapshot() *snapshot {
	return &snapshot{
		users: map[string]*User{}, grants: map[grantKey]*grant{}, keys: map[string]*heldKey{}, longer: new(longerNames),
	}
}

type grantKey struct{ user, vhost string }

// A grant holds one user's permissions in one vhost.
type grant struct {
	open   bool // a Permission is set. If not, the vhost is closed to the user, whatever topics contains
	as     Permission
	may    [operations]pattern
	topics map[string]topicGrant // by name of the exchange
}

type topicGrant struct {
	as  TopicPermission
	may [operations]pattern // for Write and Read
}

// New returns a Store without users, with the rules for logins in c. See also OpenBackends.
func New(c *config.Config) *Store {
	s := &Store{
		mechanisms: slices.Clone(c.Mechanisms),
		anonymous:  c.Anonymous,
		public:     publicLogins(c),
		certLogin:  c.CertLogin,
		throttle:   newThrottle(),
	}
	s.propose, s.scram.secret = s.Apply, rand.Text()
	own, b := source{ownUsers{s}, &counters{name: config.BackendInternal}}, &s.backends
	b.open, b.chain, b.log = map[string]source{own.name: own}, []link{{own, own}}, slog.New(slog.DiscardHandler)
	b.recent = b.chain
	b.life, b.end = context.WithCancel(context.Background())
	s.SetLoopbackUsers(c.LoopbackUsers)
	s.SetCredentials(c.Credentials)
	s.snap.Store(newSnapshot())
	return s
}

// SetLoopbackUsers sets the users that may log in only from this machine. Existing sessions are not affected.
func (s *Store) SetLoopbackUsers(names []string) {
	names = slices.Sorted(slices.Values(names))
	s.loopback.Store(&names)
}

// LoopbackUsers returns the users that may log in only from this machine, sorted. The caller must not change the slice.
func (s *Store) LoopbackUsers() []string { return *s.loopback.Load() }

// PutUser adds u or replaces the user of that name. Permissions are preserved, and so are limits if u has none. The
// slice and the map in u must not be changed later.
func (s *Store) PutUser(u User) error {
	if u.Name == "" {
		return fmt.Errorf("a user needs a name")
	}
	if err := u.parseHash(); err != nil {
		return err
	}
	return s.change(func(n *snapshot) (put, gone []Entry, err error) {
		return []Entry{u.inherit(n.users[u.Name])}, nil, nil
	})
}

// ChangeUser applies edit to a copy of a user. edit must replace Tags and Limits, not modify them. A change of Name is
// ignored. The error is a *NoUserError, an error about the password hash, or that of the Proposer.
func (s *Store) ChangeUser(name string, edit func(*User)) error {
	return s.change(func(n *snapshot) (put, gone []Entry, err error) {
		old := n.users[name]
		if old == nil {
			return nil, nil, &NoUserError{name}
		}
		u := *old
		edit(&u)
		u.Name = name
		if err := u.parseHash(); err != nil {
			return nil, nil, err
		}
		return []Entry{u}, nil, nil
	})
}

// inherit returns u with the fields that it takes over from old, the user that u replaces. old may be nil.
func (u User) inherit(old *User) User {
	if old != nil && u.Limits == nil {
		u.Limits = old.Limits
	}
	if old != nil && u.SCRAMKeys == "" && u.PasswordHash == old.PasswordHash {
		u.SCRAMKeys = old.SCRAMKeys
	}
	return u
}

// SetLimit sets one of a user's limits. value is from JSON. An unknown limit or an invalid value is a *parameter.Error.
func (s *Store) SetLimit(user, limit string, value any) error {
	if err := parameter.CheckUserLimits(map[string]any{limit: value}); err != nil {
		return err
	}
	return s.ChangeUser(user, func(u *User) {
		u.Limits = maps.Clone(u.Limits)
		container.Put(&u.Limits, limit, value.(int64))
	})
}

// ClearLimit removes one of a user's limits.
func (s *Store) ClearLimit(user, limit string) error {
	return s.ChangeUser(user, func(u *User) {
		u.Limits = maps.Clone(u.Limits)
		delete(u.Limits, limit)
	})
}

// DeleteUser removes a user with all its permissions and access keys. It reports whether the user existed.
func (s *Store) DeleteUser(name string) (found bool, err error) {
	err = s.change(func(n *snapshot) (put, gone []Entry, err error) {
		_, found = n.users[name]
		if !found {
			return nil, nil, nil
		}
		for at, g := range n.grants {
			if at.user == name {
				gone = append(gone, g.entries(at)...)
			}
		}
		return nil, append(gone, User{Name: name}), nil
	})
	return found, err
}

// User returns the user called name. The caller must not change its Tags.
func (s *Store) User(name string) (User, bool) {
	if u := s.snap.Load().users[name]; u != nil {
		return *u, true
	}
	return User{}, false
}

// Users returns all users, sorted by name.
func (s *Store) Users() []User {
	n := s.snap.Load()
	out := make([]User, 0, len(n.users))
	for _, name := range slices.Sorted(maps.Keys(n.users)) {
		out = append(out, *n.users[name])
	}
	return out
}

// A NoUserError is returned by changes that refer to a user that does not exist.
type NoUserError struct{ Name string }

// Error names the user.
func (e *NoUserError) Error() string { return fmt.Sprintf("user '%s' does not exist", e.Name) }

// setGrant proposes a permission or a topic permission, unless the user has it already.
func (s *Store) setGrant(e Entry) error {
	return s.change(func(n *snapshot) (put, gone []Entry, err error) {
		switch id := e.id(); {
		case n.users[id.user] == nil:
			err = &NoUserError{id.user}
		case n.entry(id) != e:
			put = []Entry{e}
		}
		return put, nil, err
	})
}

// clearGrants proposes to remove those of a user's entries in a vhost that match.
func (s *Store) clearGrants(user, vhost string, matches func(entryID) bool) error {
	return s.change(func(n *snapshot) (put, gone []Entry, err error) {
		if n.users[user] == nil {
			return nil, nil, &NoUserError{user}
		}
		at := grantKey{user, vhost}
		all := cmp.Or(n.grants[at], &noGrant).entries(at)
		return nil, slices.DeleteFunc(all, func(e Entry) bool { return !matches(e.id()) }), nil
	})
}

// SetPermission gives a user access to a vhost, with the permissions in p. The error is an *InvalidPatternError, a
// *NoUserError, or that of the Proposer.
func (s *Store) SetPermission(user, vhost string, p Permission) error {
	if _, err := p.compile(); err != nil {
		return err
	}
	return s.setGrant(PermissionEntry{user, vhost, p})
}

// ClearPermission removes a user's access to a vhost. The error is a *NoUserError or that of the Proposer.
func (s *Store) ClearPermission(user, vhost string) error {
	return s.clearGrants(user, vhost, func(id entryID) bool { return id.kind == 'p' })
}

// SetTopicPermission restricts the routing keys with which a user may publish to an exchange, and the binding keys with
// which it may bind. Without such a permission there are no restrictions. The error is an *InvalidPatternError, a
// *NoUserError, or that of the Proposer.
func (s *Store) SetTopicPermission(user, vhost, exchange string, p TopicPermission) error {
	if _, err := p.compile(); err != nil {
		return err
	}
	return s.setGrant(TopicPermissionEntry{user, vhost, exchange, p})
}

// ClearTopicPermission removes the restrictions for one exchange, or for all of the vhost if exchange is nil. The error
// is a *NoUserError or that of the Proposer.
func (s *Store) ClearTopicPermission(user, vhost string, exchange *string) error {
	return s.clearGrants(user, vhost, func(id entryID) bool {
		return id.kind == 't' && (exchange == nil || id.exchange == *exchange)
	})
}

// A PermissionEntry is one user's Permission in one vhost.
type PermissionEntry struct {
	User, Vhost string
	Permission
}

// A TopicPermissionEntry is one user's TopicPermission for one exchange.
type TopicPermissionEntry struct {
	User, Vhost, Exchange string
	TopicPermission
}

// Permissions returns all permissions, sorted by vhost and user.
func (s *Store) Permissions() []PermissionEntry {
	n := s.snap.Load()
	var out []PermissionEntry
	for _, p := range n.grantKeys() {
		if g := n.grants[p]; g.open {
			out = append(out, PermissionEntry{p.user, p.vhost, g.as})
		}
	}
	return out
}

// TopicPermissions returns all topic permissions, sorted by vhost, user and exchange.
func (s *Store) TopicPermissions() []TopicPermissionEntry {
	n := s.snap.Load()
	var out []TopicPermissionEntry
	for _, p := range n.grantKeys() {
		topics := n.grants[p].topics
		for _, x := range slices.Sorted(maps.Keys(topics)) {
			out = append(out, TopicPermissionEntry{p.user, p.vhost, x, topics[x].as})
		}
	}
	return out
}

// grantKeys returns the keys of all grants, sorted.
func (n *snapshot) grantKeys() []grantKey {
	return slices.SortedFunc(maps.Keys(n.grants), func(a, b grantKey) int {
		return cmp.Or(cmp.Compare(a.vhost, b.vhost), cmp.Compare(a.user, b.user))
	})
}

// publicLogins returns the logins that need no secret.
func publicLogins(c *config.Config) []config.AnonymousLogin {
	all := []config.AnonymousLogin{c.Anonymous, {User: "guest", Password: "guest"}}
	for _, p := range config.Protocols() {
		all = append(all, p.Anonymous(c))
	}
	return all
}
