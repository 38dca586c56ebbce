package login

import (
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine/clock"
)

// A webLogin is a login to the web pages, represented by a cookie that every node of the cluster accepts until it
// expires.
//
// A log-out must take effect on all nodes, even on nodes that are down at the moment, and must survive restarts.
// Therefore a log-out is replicated like definitions, as a private parameter. The parameter contains the expiry of the
// login, and is deleted after that time.
type webLogin struct {
	User, ID string // as in the cookie, without dots
	Expires  int64  // Unix seconds
}

const (
	logoutPrefix = "logout."

	// logoutsMax is the maximum number of log-outs stored for a user. One more log-out ends all logins of the user.
	logoutsMax = 100

	// logoutsSwept is the number of expired log-outs that a new log-out deletes. The number is above one, so that the
	// expired log-outs dwindle.
	logoutsSwept = 4
)

func (l webLogin) key() string     { return logoutPrefix + l.User + "." + l.ID }
func (l webLogin) userKey() string { return logoutPrefix + l.User }

// loggedOut reports whether l was ended by logOut.
func loggedOut(b *broker.Broker, l webLogin) bool {
	return b.Private(l.key()) != 0 || l.Expires <= b.Private(l.userKey())
}

// logOut ends l on all nodes, and returns when the change is safe. newest is the expiry of a login that started now.
func logOut(b *broker.Broker, l webLogin, newest int64) error {
	now, kept := clock.Now().Unix(), 0
	var expired []string
	for name, until := range b.Privates(logoutPrefix) {
		if until < now {
			expired = append(expired, name)
		} else if strings.HasPrefix(name, l.userKey()+".") {
			kept++
		}
	}
	key, until := l.key(), l.Expires
	if kept >= logoutsMax {
		key, until = l.userKey(), newest
	}
	if err := b.SetPrivate(key, until); err != nil {
		return err
	}
	slices.Sort(expired)
	for _, name := range expired[:min(len(expired), logoutsSwept)] {
		if err := b.SetPrivate(name, 0); err != nil {
			return err
		}
	}
	return nil
}
