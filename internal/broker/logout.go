package broker

import (
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/machine/clock"
)

// A WebLogin is a login to the web pages, represented by a cookie that every node of the cluster accepts until it
// expires.
//
// A log-out must take effect on all nodes, even on nodes that are down at the moment, and must survive restarts.
// Therefore a log-out is replicated like definitions, as a global parameter. The parameter contains the expiry of the
// login, and is deleted after that time. These parameters are neither listed nor exported.
type WebLogin struct {
	User, ID string // as in the cookie, without dots
	Expires  int64  // Unix seconds
}

const (
	logoutPrefix = "internal_logout."

	// logoutsMax is the maximum number of log-outs stored for a user. One more log-out ends all logins of the user.
	logoutsMax = 100

	// logoutsSwept is the number of expired log-outs that a new log-out deletes. The number is above one, so that the
	// expired log-outs dwindle.
	logoutsSwept = 4
)

func (l WebLogin) key() string     { return logoutPrefix + l.User + "." + l.ID }
func (l WebLogin) userKey() string { return logoutPrefix + l.User }

// LoggedOut reports whether l was ended by Logout.
func (b *Broker) LoggedOut(l WebLogin) bool {
	all := *b.global.Load()
	_, ended := all[l.key()]
	until, _ := all[l.userKey()].(int64)
	return ended || l.Expires <= until
}

// Logout ends l on all nodes, and returns when the change is safe. newest is the expiry of a login that started now.
func (b *Broker) Logout(l WebLogin, newest int64) error {
	now, kept := clock.Now().Unix(), 0
	var expired []string
	for name, value := range *b.global.Load() {
		if !strings.HasPrefix(name, logoutPrefix) {
			continue
		}
		if until, _ := value.(int64); until < now {
			expired = append(expired, name)
		} else if strings.HasPrefix(name, l.userKey()+".") {
			kept++
		}
	}
	end := setGlobal{name: l.key(), value: fmt.Sprint(l.Expires)}
	if kept >= logoutsMax {
		end = setGlobal{name: l.userKey(), value: fmt.Sprint(newest)}
	}
	if _, err := propose(b, &end, nil); err != nil {
		return err
	}
	slices.Sort(expired)
	for _, name := range expired[:min(len(expired), logoutsSwept)] {
		if _, err := propose(b, &setGlobal{name: name, gone: true}, nil); err != nil {
			return err
		}
	}
	return nil
}
