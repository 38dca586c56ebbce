package inspect

import (
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
)

// A LimitUse is a limit of a vhost or of a user, with the cluster's use of it. See broker.VHost.Usage.
type LimitUse struct {
	VHost, User string // one of them is ""
	Name        string
	Limit, Used int64
}

// LimitUses returns the limits that are in force: those of the vhosts, and then those of the users, sorted by name.
func LimitUses(b *broker.Broker) (all []LimitUse) {
	add := func(vhost, user string, limits, usage map[string]int64) {
		for _, name := range slices.Sorted(maps.Keys(limits)) {
			if limits[name] >= 0 {
				all = append(all, LimitUse{vhost, user, name, limits[name], usage[name]})
			}
		}
	}
	for _, v := range b.VHosts() {
		if limits := v.Limits(); len(limits) > 0 {
			add(v.Name, "", limits, v.Usage())
		}
	}
	for _, u := range b.Users().Users() {
		if len(u.Limits) > 0 {
			add("", u.Name, u.Limits, b.UserUsage(u.Name))
		}
	}
	return all
}
