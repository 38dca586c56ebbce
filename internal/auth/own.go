package auth

import (
	"context"
	"strings"
)

// ownUsers is the back end internal: the users in a Store.
type ownUsers struct{ store *Store }

func (ownUsers) Close() {}

func (o ownUsers) Login(_ context.Context, c Credentials) (*Account, Verdict) {
	if c.signature != nil && !c.Verified {
		user, refusal := c.signature.check(o.store)
		if user == nil {
			return nil, refusal
		}
		c.Name, c.Verified = user.Name, true
	}
	user, known := o.store.snap.Load().users[c.Name]
	if !known {
		user = &nobody
	}
	switch right := c.Verified || c.prove(user); {
	case c.Verified && !known:
		return nil, Deny("user '%s' does not exist", SafeName(c.Name))
	case !c.Verified && c.Password == "":
		return nil, Deny("user '%s' attempted to log in with a blank password", SafeName(c.Name))
	case known && c.scram != nil && !c.Verified && user.SCRAMKeys == "":
		return nil, Deny("user '%s' has no keys for SCRAM: set the password again, or log in with it once",
			SafeName(c.Name))
	case !known || !right:
		return nil, Deny("user '%s' - invalid credentials", SafeName(c.Name))
	}
	return &Account{Name: user.Name, Tags: user.Tags, Rights: ownRights{o.store, user.Name}},
		Verdict{Allowed, "the user is one of the broker's own"}
}

// prove reports whether c shows that the client knows the password of u.
func (c Credentials) prove(u *User) bool {
	if c.scram != nil {
		return c.scram.proves(u, c.Password)
	}
	return u.HasPassword(c.Password)
}

// ownRights are the permissions of a user in a Store. A Session reads these from the snapshot itself, which is faster;
// Check is for explanations.
type ownRights struct {
	store *Store
	user  string
}

func (r ownRights) Check(_ context.Context, q Question) Verdict {
	snap := r.store.snap.Load()
	g := snap.grants[grantKey{r.user, q.Vhost}]
	if g == nil || !g.open {
		return Deny("the user has no permissions in this vhost")
	}
	if q.Kind == Vhost {
		return Allow("the user has permissions in this vhost")
	}
	source, subject := g.as.of(q.Op), q.Name
	matches := g.may[q.Op].match(subject)
	if q.Kind == Topic {
		t, limited := g.topics[q.Name]
		if !limited {
			return Allow("the user has no topic permission for this exchange, which allows all keys")
		}
		source, subject = Permission{Write: t.as.Write, Read: t.as.Read}.of(q.Op), q.Key
		rule := snap.keyRule(q.Op, r.user, q.ClientID, q.Vhost, q.Name)
		matches = rule.pattern.match(subject)
		if matches && !rule.allows(subject, "") {
			return Deny("'%s' can be a key of a user whose name begins with '%s.'", subject, r.user)
		}
		if matches && q.Topic != "" && keyOf(q.Topic) == subject && !rule.allows(subject, q.Topic) {
			return Deny("the user's name is not a whole level of '%s'", q.Topic)
		}
	}
	if matches {
		return Allow("the %s expression '%s' matches", q.Op, source)
	}
	return Deny("the %s expression '%s' does not match '%s'", q.Op, source, subject)
}

// cacheMax is the size of a session's caches: results of checks, and expanded topic expressions. A full cache is
// emptied.
const cacheMax = 1024

// An ownCache answers a session's checks from the permissions in a Store. It keeps its results until the snapshot
// changes. So the check for a publish costs one pointer comparison and at most one map look-up.
type ownCache struct {
	store    *Store // nil for Root, whose grant is constant
	user     string
	clientID string

	// For vhost and snap; see grantIn:
	snap    *snapshot
	vhost   string
	grant   *grant
	answers map[ownQuestion]bool
	topics  map[ownQuestion]*keyRule
}

type ownQuestion struct {
	op   Operation
	name string // of the queue or exchange
	key  string // routing or binding key, for a topic
	// topic distinguishes a check of an exchange's empty key from a check of the exchange.
	topic bool
}

func (c *ownCache) may(op Operation, vhost, name string) bool {
	p := &c.grantIn(vhost).may[op]
	if p.all {
		return true
	}
	q := ownQuestion{op: op, name: name}
	if answer, ok := c.answers[q]; ok {
		return answer
	}
	return c.remember(q, p.match(name))
}

func (c *ownCache) mayKey(op Operation, vhost, exchange, key string) bool {
	if _, limited := c.grantIn(vhost).topics[exchange]; !limited {
		return true
	}
	q := ownQuestion{op: op, name: exchange, key: key, topic: true}
	if answer, ok := c.answers[q]; ok {
		return answer
	}
	return c.remember(q, c.keyRule(op, vhost, exchange).allows(key, ""))
}

// keyRule returns the user's rule for an exchange; nil if all keys are allowed.
func (c *ownCache) keyRule(op Operation, vhost, exchange string) *keyRule {
	if _, limited := c.grantIn(vhost).topics[exchange]; !limited {
		return nil
	}
	rule := c.topics[ownQuestion{op: op, name: exchange}]
	if rule == nil {
		if c.topics == nil || len(c.topics) >= cacheMax {
			c.topics = make(map[ownQuestion]*keyRule)
		}
		rule = c.snap.keyRule(op, c.user, c.clientID, vhost, exchange)
		c.topics[ownQuestion{op: op, name: strings.Clone(exchange)}] = rule
	}
	return rule
}

func (c *ownCache) remember(q ownQuestion, answer bool) bool {
	if c.answers == nil || len(c.answers) >= cacheMax {
		c.answers = make(map[ownQuestion]bool)
	}
	q.name, q.key = strings.Clone(q.name), strings.Clone(q.key)
	c.answers[q] = answer
	return answer
}

// grantIn returns the user's grant in vhost. It empties the caches if they are for another vhost, or outdated.
func (c *ownCache) grantIn(vhost string) *grant {
	if c.store == nil {
		return c.grant
	}
	if now := c.store.snap.Load(); now != c.snap || vhost != c.vhost {
		c.snap, c.vhost, c.grant, c.answers, c.topics = now, vhost, now.grants[grantKey{c.user, vhost}], nil, nil
		if c.grant == nil {
			c.grant = &noGrant
		}
	}
	return c.grant
}

// noGrant allows nothing.
var noGrant grant
