package auth

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/container"
)

// A Session is one connection's login. Unless stated otherwise, only the connection's reader calls its methods. Checks
// may wait for a back end, and do not retain their arguments. Changes of the broker's own permissions take effect with
// the next check, those of other back ends within 10 seconds.
type Session struct {
	UserName string   // immutable
	Tags     []string // at the time of the login or of the last Renew

	// Immutable:
	store     *Store
	mechanism string
	addr      netip.Addr

	id atomic.Pointer[identity] // nil for Root

	// grants answers the checks unless it is nil. Then own does.
	grants *grantCache
	own    ownCache

	vhosts  map[string]bool // see MayOpen
	logged  *Question       // the last refusal in the log
	expired func()          // see OnExpiry
	expiry  *time.Timer
}

func (s *Store) newSession(id *identity, mechanism string, addr netip.Addr) *Session {
	session := &Session{UserName: id.name, store: s, mechanism: mechanism, addr: addr}
	session.own.store, session.own.user = s, id.name
	session.setIdentity(s.backends.share(id))
	return session
}

// share returns id, or an equal identity that other sessions have. Thousands of devices often log in as one user.
func (b *backends) share(id *identity) *identity {
	if _, own := id.account.Rights.(ownRights); !own || id.link.authn != id.link.authz {
		return id
	}
	if last := b.lastOwn.Load(); last != nil && last.name == id.name && last.link == id.link &&
		slices.Equal(last.tags, id.tags) {
		return last
	}
	b.lastOwn.Store(id)
	return id
}

func (s *Session) setIdentity(id *identity) {
	s.id.Store(id)
	s.Tags, s.grants, s.vhosts = id.tags, nil, nil
	if _, own := id.account.Rights.(ownRights); !own {
		s.grants = newGrantCache(&s.store.backends, id)
	}
	s.OnExpiry(s.expired)
}

// Mechanism returns the SASL mechanism of the login.
func (s *Session) Mechanism() string { return s.mechanism }

// HasTag reports whether the tag is among Tags.
func (s *Session) HasTag(tag string) bool { return slices.Contains(s.Tags, tag) }

// StillHasTag is like HasTag, but false if the tag has since been taken from one of the broker's own users.
func (s *Session) StillHasTag(tag string) bool {
	if s.Backends().Authz != config.BackendInternal {
		return s.HasTag(tag)
	}
	u, _ := s.store.User(s.UserName)
	return s.HasTag(tag) && slices.Contains(u.Tags, tag)
}

// Backends returns the names of the back ends that have accepted the login, both "" for Root. Any goroutine may call
// it.
func (s *Session) Backends() config.Link {
	id := s.id.Load()
	if id == nil {
		return config.Link{}
	}
	return config.Link{Authn: id.link.authn.name, Authz: id.link.authz.name}
}

// IsOwn reports whether the broker's own users have decided both the login and the permissions.
func (s *Session) IsOwn() bool {
	return s.Backends() == config.Link{Authn: config.BackendInternal, Authz: config.BackendInternal}
}

// Expires returns the end of the session's token; zero: there is none. Any goroutine may call it.
func (s *Session) Expires() time.Time {
	if id := s.id.Load(); id != nil {
		return id.expires
	}
	return time.Time{}
}

// Expired is the reason with which a connection is closed when its token ends.
const Expired = "token expired"

// OnExpiry arranges for f to be called, on a goroutine of its own, when the session's token expires. Renew postpones
// that, and OnExpiry(nil) cancels it.
func (s *Session) OnExpiry(f func()) {
	if s.expiry != nil {
		s.expiry.Stop()
	}
	s.expired, s.expiry = f, nil
	if end := s.Expires(); f != nil && !end.IsZero() {
		s.expiry = time.AfterFunc(max(time.Until(end), 1), f)
	}
}

// CheckVhost returns nil if the user may open vhost, else an *amqp.Error that closes the connection.
func (s *Session) CheckVhost(vhost string) error {
	q := s.vhostQuestion(vhost)
	if s.grants != nil {
		return s.refusal(q, s.grants.ask(q))
	}
	if s.own.grantIn(vhost).open {
		return nil
	}
	return s.refusal(q, Verdict{})
}

// MayOpen is like CheckVhost, for a request that filters lists by vhost: it asks a back end once for each vhost, and
// logs nothing.
func (s *Session) MayOpen(vhost string) bool {
	if s.grants == nil {
		return s.own.grantIn(vhost).open
	}
	open, known := s.vhosts[vhost]
	if !known {
		q := s.vhostQuestion(vhost).clone()
		open = s.grants.ask(q).Outcome == Allowed
		container.Put(&s.vhosts, q.Vhost, open)
	}
	return open
}

// vhostQuestion returns the question for a vhost.
func (s *Session) vhostQuestion(vhost string) Question {
	q := Question{Kind: Vhost, Vhost: vhost}
	if id := s.id.Load(); id != nil && id.account.ByAddress {
		q.Addr = s.addr
	}
	return q
}

// Check returns nil if the user may perform op on the queue or exchange called name, else an *amqp.Error that closes
// the channel. The empty name is the default exchange's.
func (s *Session) Check(op Operation, kind Kind, vhost, name string) error {
	if name == "" {
		name = defaultExchange
	}
	if gc := s.grants; gc == nil && s.own.may(op, vhost, name) ||
		gc != nil && gc.last.covers(op, kind, vhost, name, "") {
		return nil
	}
	return s.decide(Question{Kind: kind, Op: op, Vhost: vhost, Name: name})
}

// CheckKey does the same for publishing to (op Write) or binding to (op Read) a topic exchange with the given key. It
// does not include Check. Other types of exchange have no such permissions, but for the default exchange, whose keys
// are the names of queues. That is an extension, so only Warren's own users have it.
func (s *Session) CheckKey(op Operation, vhost, exchange, key string) error {
	if exchange == "" && s.grants != nil {
		return nil
	}
	exchange = cmp.Or(exchange, defaultExchange)
	if gc := s.grants; gc == nil && s.own.mayKey(op, vhost, exchange, key) ||
		gc != nil && (gc.id.account.AllKeys || gc.lastKey.covers(op, Topic, vhost, exchange, key)) {
		return nil
	}
	return s.decide(Question{Kind: Topic, Op: op, Vhost: vhost, Name: exchange, Key: key})
}

// decide is the slow part of a check. For the broker's own permissions the answer is already known to be no.
func (s *Session) decide(q Question) error {
	if s.grants == nil {
		return s.refusal(q, Verdict{})
	}
	return s.refusal(q, s.grants.check(q))
}

// silence has, for each back end that may fail, the suffix of a refusal's text.
var silence = map[string]string{
	config.BackendLDAP: ", the directory did not answer",
	config.BackendHTTP: ", the HTTP service did not answer",
}

// refusal returns the client's error for a verdict, nil if that allows q. The reason goes to the log only.
func (s *Session) refusal(q Question, v Verdict) error {
	if v.Outcome == Allowed {
		return nil
	}
	backend, code, end := s.Backends().Authz, amqp.AccessRefused, ""
	if q.Kind == Vhost {
		code = amqp.NotAllowed
	}
	if v.Outcome == Failed {
		end = silence[backend]
	}
	if v.Reason != "" && (s.logged == nil || *s.logged != q) { // a stream's publisher may continue after a refusal
		s.logged = new(q.clone())
		s.store.backends.log.Warn("access refused", "user", s.UserName, "request", q.String(),
			"backend", backend, "outcome", v.Outcome.String(), "reason", v.Reason)
	}
	return amqp.Errorf(code, "%s refused for user '%s'%s", q.String(), s.UserName, end)
}

// OpenDelayMax bounds LoginError.Delay on an open connection, whose consumers continue while its reader waits.
const OpenDelayMax = 3 * time.Second

// Renew takes the secret of a connection.update-secret, on a connection to vhost. A token's scopes, tags and expiry
// replace the old ones; it must be for the same user, and open the vhost. Passwords do not expire, so as in RabbitMQ
// any secret is accepted for them, unless the user was one of the broker's own and is deleted. The error is a
// *LoginError. Wrong secrets are slowed down like wrong passwords; Renew does the waiting itself.
func (s *Session) Renew(secret, vhost string) error {
	old := s.id.Load()
	if old == nil {
		return nil
	}
	if by := s.Backends(); by.Authn != config.BackendOAuth && by.Authz != config.BackendOAuth {
		if _, ok := s.store.User(s.UserName); !ok && by.Authz == config.BackendInternal {
			return refuse(s.mechanism, s.UserName, "user '"+s.UserName+"' does not exist any more")
		}
		return nil
	}
	c := Credentials{Name: s.UserName, Password: secret, ClientID: s.own.clientID}
	id, refused := s.store.throttled(s.mechanism, c, Peer{Addr: s.addr}, func() (*identity, *LoginError) {
		id, steps := s.store.backends.ask(old.link, c)
		if id == nil {
			return nil, &LoginError{Reason: FormatSteps(steps), Undecided: undecided(steps)}
		}
		return id, nil
	})
	if refused != nil {
		s.store.wait(min(refused.Delay, OpenDelayMax))
		return s.notRenewed(refused.Reason)
	}
	return s.replace(id, vhost)
}

// Adopt is like Renew, for a protocol whose clients log in again: next is the session of the new login.
func (s *Session) Adopt(next *Session, vhost string) error { return s.replace(next.id.Load(), vhost) }

func (s *Session) replace(id *identity, vhost string) error {
	if id.name != s.UserName {
		return s.notRenewed("the new secret is for user '" + id.name + "'")
	}
	// A token must open the vhost, as at the login. A different link of the chain must open the vhost too: that link
	// has never been asked about the vhost, and the vhost may be all that it checks.
	if id.account.Fixed || id.link != s.id.Load().link {
		q := Question{Kind: Vhost, Vhost: vhost, Tags: strings.Join(id.tags, " ")}
		if id.account.ByAddress {
			q.Addr = s.addr
		}
		if v := s.store.backends.check(id, q); v.Outcome != Allowed {
			return s.notRenewed(v.Reason)
		}
	}
	s.setIdentity(id)
	return nil
}

func (s *Session) notRenewed(reason string) error {
	return &LoginError{Reply: amqp.Errorf(amqp.NotAllowed, "New secret was refused by one of the backends"),
		Mechanism: s.mechanism, User: s.UserName, Reason: reason}
}

// Root returns a Session called name for a user authenticated by the operating system: an administrator with all
// permissions in every vhost.
func (s *Store) Root(name string) *Session {
	g := &grant{open: true}
	for op := range g.may {
		g.may[op].all = true
	}
	return &Session{UserName: name, Tags: []string{"administrator"}, store: s, own: ownCache{grant: g}}
}

// IsRoot reports whether the Session was made by Root.
func (s *Session) IsRoot() bool { return s.id.Load() == nil }

// Trusted returns a Session for actions of the broker on behalf of one of its own users, without a password. ok is
// false if the user does not exist, or if the chain does not let the broker's own users log in.
func (s *Store) Trusted(name string) (_ *Session, ok bool) { return s.TrustedClient(name, "") }

// TrustedClient is like Trusted, for an MQTT client. Topic permissions may depend on its client id.
func (s *Store) TrustedClient(name, clientID string) (_ *Session, ok bool) {
	own := s.backends.open[config.BackendInternal]
	a, _ := own.Login(s.backends.life, Credentials{Name: name, Verified: true, ClientID: clientID})
	if a == nil || !slices.Contains(s.backends.chain, link{own, own}) {
		return nil, false
	}
	session := s.newSession(&identity{name: a.Name, tags: a.Tags, link: link{own, own}, account: a}, "", netip.Addr{})
	session.own.clientID = clientID
	return session, true
}
