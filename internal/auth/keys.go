package auth

import (
	"strings"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/config"
)

// A name may contain dots, and a dot ends a word of a key. So the expression ^devices\.{username}\. of the user pump
// also matches the keys of the user pump.2. A keyRule closes that gap: a variable stands only for a whole name. The
// name is not whole in these places:
//
//   - The words of a key continue it to the name of another user who has a topic permission with {username} for the
//     same exchange. A wildcard in a binding key can stand for these words.
//   - In a topic of MQTT, it does not begin and end with a level, or a level ends at one of its dots.
//
// The expression has to match the key both as it is, and with the name blanked out in these places. So the parts of the
// expression that do not depend on the name keep their meaning.
//
// MQTT clients may use wildcards all the same, because their connections withhold the surplus: see Screen.

// A keyRule is a topic permission of one session, for one operation and exchange. It is immutable.
type keyRule struct {
	pattern   pattern  // with the variables replaced
	names     []string // the values of the variables for the user and the client id, if the expression has them
	user      string
	longer    []string // what the longer names of other users have after user and a dot
	wildcards bool     // the keys may have wildcards, whose messages nothing withholds
}

// keyRule returns the rule of a user who has a topic permission for the exchange. clientID is "" outside MQTT.
func (n *snapshot) keyRule(op Operation, user, clientID, vhost, exchange string) *keyRule {
	p := n.grants[grantKey{user, vhost}].topics[exchange].may[op]
	r := &keyRule{pattern: p.expanded(user, vhost, clientID), user: user, wildcards: op == Read && clientID == ""}
	if strings.Contains(p.source, "{username}") {
		r.names, r.longer = append(r.names, user), n.longerThan(user, vhost)[exchange]
	}
	if strings.Contains(p.source, "{client_id}") && clientID != "" {
		r.names = append(r.names, clientID)
	}
	return r
}

// allows reports whether the rule allows a key. topic is the topic or the filter of MQTT for the key, or "".
func (r *keyRule) allows(key, topic string) bool { return r.pattern.match(key) && !r.hides(key, topic) }

// hides reports whether a key has a name that is not whole, and fails the expression without that name.
func (r *keyRule) hides(key, topic string) bool {
	var blanked []byte
	for _, name := range r.names {
		for at := 0; at+len(name) <= len(key); at++ {
			if !strings.HasPrefix(key[at:], name) || r.isWhole(name, key, topic, at) {
				continue
			}
			if blanked == nil {
				blanked = []byte(key)
			}
			clear(blanked[at : at+len(name)])
		}
	}
	return blanked != nil && !r.pattern.match(string(blanked))
}

// isWhole reports whether the name at a place of the key is a whole name.
func (r *keyRule) isWhole(name, key, topic string, at int) bool {
	end := at + len(name)
	if topic != "" && (topic[at:end] != name || strings.HasSuffix(topic[:at], ".") ||
		strings.HasPrefix(topic[end:], ".")) {
		return false
	}
	rest, continues := strings.CutPrefix(key[end:], ".")
	if !continues || name != r.user {
		return true
	}
	for _, words := range r.longer {
		if beginsWith(rest, words, r.wildcards) {
			return false
		}
	}
	return true
}

// beginsWith reports whether a key begins with some words, or with wildcards that match them.
func beginsWith(key, words string, wildcards bool) bool {
	for {
		have, keyRest, keyGoesOn := strings.Cut(key, ".")
		want, wordsRest, wordsGoOn := strings.Cut(words, ".")
		switch {
		case wildcards && have == "#":
			return true
		case have != want && (!wildcards || have != "*"):
			return false
		case !wordsGoOn || !keyGoesOn:
			return !wordsGoOn
		}
		key, words = keyRest, wordsRest
	}
}

// longerNames is an index of a snapshot, which its first use fills. For a user, a vhost and an exchange it has the
// rests of the names that begin with the user's name and a dot, and that have a topic permission with {username} there.
type longerNames struct {
	once sync.Once
	of   map[grantKey]map[string][]string
}

// longerThan returns the part of longerNames for a user and a vhost, by exchange.
func (n *snapshot) longerThan(user, vhost string) map[string][]string {
	n.longer.once.Do(func() {
		n.longer.of = map[grantKey]map[string][]string{}
		for at, g := range n.grants {
			for exchange, t := range g.topics {
				if t.hasUsername() {
					n.indexLonger(at, exchange)
				}
			}
		}
	})
	return n.longer.of[grantKey{user, vhost}]
}

func (t *topicGrant) hasUsername() bool {
	return strings.Contains(t.as.Write, "{username}") || strings.Contains(t.as.Read, "{username}")
}

func (n *snapshot) indexLonger(long grantKey, exchange string) {
	for _, name := range shorterNames(long.user) {
		short := grantKey{name, long.vhost}
		if n.grants[short] == nil {
			continue
		}
		if n.longer.of[short] == nil {
			n.longer.of[short] = map[string][]string{}
		}
		n.longer.of[short][exchange] = append(n.longer.of[short][exchange], long.user[len(name)+1:])
	}
}

// shorterNames returns the beginnings of a name that end before a dot.
func shorterNames(name string) (names []string) {
	for i := range len(name) {
		if name[i] == '.' {
			names = append(names, name[:i])
		}
	}
	return names
}

// keyOf returns the key of a topic or a filter of MQTT. Both have the same length.
var keyOf = strings.NewReplacer("/", ".", "+", "*").Replace

// CheckLevels completes CheckKey for the key of a topic (op Write) or a filter (op Read) of MQTT. It checks that the
// variables in the broker's own topic permissions stand for whole levels.
func (s *Session) CheckLevels(op Operation, vhost, exchange, topic string) error {
	if s.grants != nil {
		return nil
	}
	r := s.own.keyRule(op, vhost, exchange)
	if r == nil || !r.dependsOnLevels(topic) || !r.hides(keyOf(topic), topic) {
		return nil
	}
	return s.refusal(Question{Kind: Topic, Op: op, Vhost: vhost, Name: exchange, Key: topic}, Verdict{})
}

// dependsOnLevels reports whether a topic can tell more than its key.
func (r *keyRule) dependsOnLevels(topic string) bool {
	for _, name := range r.names {
		if strings.Contains(topic, ".") || strings.Contains(name, ".") {
			return true
		}
	}
	return false
}

// CheckUnfiltered returns an error unless the session may read a queue that its user may have filled over MQTT. Such a
// queue can have messages that a Screen would hide. Any goroutine may call CheckUnfiltered.
func (s *Session) CheckUnfiltered(vhost, queue string) error {
	if s.own.clientID != "" || s.Backends().Authz != config.BackendInternal {
		return nil
	}
	now := s.store.snap.Load()
	g := now.grants[grantKey{s.UserName, vhost}]
	if g == nil || len(g.topics) == 0 {
		return nil
	}
	for exchange := range now.longerThan(s.UserName, vhost) {
		if strings.Contains(g.topics[exchange].as.Read, "{username}") {
			q := Question{Kind: Queue, Op: Read, Vhost: vhost, Name: queue}
			return amqp.Errorf(amqp.AccessRefused, "%s refused for user '%s': another user's name begins with it",
				q, s.UserName)
		}
	}
	return nil
}

// A Screen tells which messages of an exchange a connection of MQTT must withhold from its client. The key of the
// filter devices/pump/# also matches the topics below devices/pump.2/. Unlike a Session, a Screen may be used by any
// goroutine, one at a time. It never waits.
type Screen struct {
	session         *Session
	vhost, exchange string
	snap            *snapshot
	rule            *keyRule // nil if nothing is hidden
}

// Screen returns a Screen that hides nothing until Update. Any goroutine may call it.
func (s *Session) Screen(vhost, exchange string) Screen {
	return Screen{session: s, vhost: vhost, exchange: exchange}
}

// Update takes over the present permissions, and reports whether they may have changed.
func (c *Screen) Update() (changed bool) {
	s := c.session
	now := s.store.snap.Load()
	if now == c.snap {
		return false
	}
	c.snap, c.rule = now, nil
	if g := now.grants[grantKey{s.UserName, c.vhost}]; g != nil && s.Backends().Authz == config.BackendInternal &&
		g.topics[c.exchange].may[Read].source != "" {
		c.rule = now.keyRule(Read, s.UserName, s.own.clientID, c.vhost, c.exchange)
	}
	return true
}

// Hides reports whether a topic belongs to another name. exact is false for a topic that is made from a routing key.
func (c *Screen) Hides(topic string, exact bool) bool {
	r := c.rule
	switch {
	case r == nil:
		return false
	case exact && r.dependsOnLevels(topic):
		return r.hides(keyOf(topic), topic)
	}
	return len(r.longer) > 0 && r.hides(keyOf(topic), "")
}
