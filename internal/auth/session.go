package auth

import "slices"

// cacheMax is the size of a session's caches: results of checks, and expanded topic expressions. A full cache is
// emptied.
const cacheMax = 1024

// A Session is one connection's login. Only the connection's reader calls its methods. Changes of permissions take
// effect with the next call. Names and keys in arguments are stored in the cache, so they must not be slices of a
// reused buffer.
type Session struct {
	// Immutable after Login:
	UserName string
	Tags     []string // at the time of the login

	store     *Store
	mechanism string
	root      bool // everything is allowed, see Root

	// Cached for vhost and snap; see look:
	snap   *snapshot
	vhost  string
	grant  *grant // nil if look was not called yet; constant if root is set
	cache  map[question]bool
	topics map[topicQuestion]pattern // with variables replaced
}

type question struct {
	op   Operation
	name string // of the queue or exchange
	key  string // routing or binding key, for a topic
	// topic distinguishes a check of an exchange's empty key from a check of the exchange.
	topic bool
}

type topicQuestion struct {
	op       Operation
	exchange string
}

// Mechanism returns the SASL mechanism of the login.
func (s *Session) Mechanism() string { return s.mechanism }

// HasTag reports whether the user had the tag at login.
func (s *Session) HasTag(tag string) bool { return slices.Contains(s.Tags, tag) }

// MayOpen reports whether the user may use vhost at all. If not, reply with RefusedVhost.
func (s *Session) MayOpen(vhost string) bool { return s.look(vhost).open }

// MayConfigure reports whether the user may declare or delete the queue or exchange called name. If not, reply with
// Refused. The empty name is the default exchange's.
func (s *Session) MayConfigure(vhost, name string) bool { return s.may(Configure, vhost, name) }

// MayWrite reports whether the user may publish to the exchange called name, or bind the queue or exchange called name
// to a source. The empty name is the default exchange's.
func (s *Session) MayWrite(vhost, name string) bool { return s.may(Write, vhost, name) }

// MayRead reports whether the user may consume, get or purge the queue called name, or bind something to the exchange
// called name. The empty name is the default exchange's.
func (s *Session) MayRead(vhost, name string) bool { return s.may(Read, vhost, name) }

// MayTopic reports whether the user may publish to (op Write) or bind to (op Read) a topic exchange with the given key.
// If not, reply with RefusedTopic. It does not include MayWrite or MayRead. Call it only for exchanges of type topic,
// as others have no such permissions.
func (s *Session) MayTopic(op Operation, vhost, exchange, key string) bool {
	g := s.look(vhost)
	if len(g.topics) == 0 {
		return true
	}
	q := question{op: op, name: exchange, key: key, topic: true}
	if answer, ok := s.cache[q]; ok {
		return answer
	}
	t, limited := g.topics[exchange]
	if !limited {
		return s.remember(q, true)
	}
	p := s.topic(op, exchange, t.may[op])
	return s.remember(q, p.match(key))
}

func (s *Session) may(op Operation, vhost, name string) bool {
	g := s.look(vhost)
	if g.may[op].all {
		return true
	}
	q := question{op: op, name: name}
	if answer, ok := s.cache[q]; ok {
		return answer
	}
	if name == "" {
		name = defaultExchange
	}
	return s.remember(q, g.may[op].match(name))
}

func (s *Session) remember(q question, answer bool) bool {
	if len(s.cache) >= cacheMax {
		clear(s.cache)
	}
	s.cache[q] = answer
	return answer
}

// look returns the user's grant in vhost. It empties the caches if they are for another vhost, or outdated.
func (s *Session) look(vhost string) *grant {
	if s.root {
		return s.grant
	}
	if now := s.store.snap.Load(); now != s.snap || vhost != s.vhost {
		s.snap, s.vhost, s.grant = now, vhost, now.grants[place{s.UserName, vhost}]
		if s.grant == nil {
			s.grant = new(grant)
		}
		if s.cache == nil {
			s.cache = make(map[question]bool)
		}
		clear(s.cache)
		s.topics = nil
	}
	return s.grant
}

// topic returns p with its variables replaced.
func (s *Session) topic(op Operation, exchange string, p pattern) pattern {
	if p.source == "" {
		return p
	}
	q := topicQuestion{op, exchange}
	expanded, ok := s.topics[q]
	if !ok {
		// This cannot fail: the store has compiled the expression with other values, and these are quoted. If it does,
		// the zero pattern refuses everything.
		expanded, _ = compile(expand(p.source, s.UserName, s.vhost))
		if s.topics == nil || len(s.topics) >= cacheMax {
			s.topics = make(map[topicQuestion]pattern)
		}
		s.topics[q] = expanded
	}
	return expanded
}

// Renew checks the secret of a connection.update-secret. Passwords in RabbitMQ's internal database do not expire, so
// RabbitMQ accepts any secret without checking it. Warren does the same, unless the user has been deleted.
func (s *Session) Renew([]byte) error {
	if _, ok := s.store.User(s.UserName); !ok {
		return refuse(s.mechanism, s.UserName, "user '"+s.UserName+"' does not exist any more")
	}
	return nil
}

// Root returns a Session called name for a user authenticated by the operating system: an administrator with all
// permissions in every vhost.
func (s *Store) Root(name string) *Session {
	g := &grant{open: true}
	for op := range g.may {
		g.may[op].all = true
	}
	return &Session{UserName: name, Tags: []string{"administrator"}, store: s, root: true, grant: g}
}

// IsRoot reports whether the Session was made by Root.
func (s *Session) IsRoot() bool { return s.root }

// Trusted returns a Session for actions of the broker on behalf of a user, without a password. ok is false if the user
// does not exist.
func (s *Store) Trusted(name string) (_ *Session, ok bool) {
	u, ok := s.snap.Load().users[name]
	if !ok {
		return nil, false
	}
	return &Session{UserName: u.Name, Tags: u.Tags, store: s}, true
}
