package definitions

import "slices"

// Subtract removes the entries from d that have the same name as an entry of other, whatever their contents. Bindings
// stay, because a binding has no contents apart from its name.
func (d *Document) Subtract(other *Document) {
	type name [3]string
	subtract(&d.Users, other.Users, func(e User) name { return name{e.Name} })
	subtract(&d.VHosts, other.VHosts, func(e VHost) name { return name{e.Name} })
	subtract(&d.Permissions, other.Permissions, func(e Permission) name { return name{e.VHost, e.User} })
	subtract(&d.TopicPermissions, other.TopicPermissions, func(e TopicPermission) name {
		return name{e.VHost, e.User, e.Exchange}
	})
	subtract(&d.AccessKeys, other.AccessKeys, func(e AccessKey) name { return name{e.ID} })
	subtract(&d.Parameters, other.Parameters, func(e Parameter) name { return name{e.VHost, e.Component, e.Name} })
	subtract(&d.GlobalParameters, other.GlobalParameters, func(e GlobalParameter) name { return name{e.Name} })
	subtract(&d.Policies, other.Policies, func(e Policy) name { return name{e.VHost, e.Name} })
	subtract(&d.Queues, other.Queues, func(e Queue) name { return name{e.VHost, e.Name} })
	subtract(&d.Exchanges, other.Exchanges, func(e Exchange) name { return name{e.VHost, e.Name} })
}

func subtract[E any, N comparable](list *[]E, other []E, nameOf func(E) N) {
	taken := make(map[N]bool, len(other))
	for _, e := range other {
		taken[nameOf(e)] = true
	}
	*list = slices.DeleteFunc(*list, func(e E) bool { return taken[nameOf(e)] })
}
