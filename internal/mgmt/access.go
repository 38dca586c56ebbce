package mgmt

// access is the right that a route requires. Tags include others: administrator includes all, monitoring and
// policymaker include management. Administrators can see every vhost, and set policies and parameters there. To work in
// a vhost like a client they need permissions, as everybody does.
type access uint8

const (
	member      access = iota // any tag that gives access to the API
	worker                    // member, with permissions in the path's vhost
	reader                    // worker, or administrator
	visible                   // worker, or the tag monitoring
	monitor                   // the tag monitoring
	watcher                   // the tag monitoring, and reader if the path has a vhost: the route shows messages
	policymaker               // the tag policymaker, and reader if the path has a vhost
	admin                     // the tag administrator
	anybody                   // no login
)

// allowed returns an error with RabbitMQ's text if the user may not use a route.
func (r *request) allowed(may access) error {
	const object = "User not authorised to access object"
	if may == anybody {
		return nil
	}
	isAdmin, isPolicymaker := r.user.HasTag("administrator"), r.user.HasTag("policymaker")
	switch {
	case !r.isMember():
		return notAuthorised("Not management user")
	case may == admin && !isAdmin:
		return notAuthorised("Not administrator user")
	case (may == monitor || may == watcher) && !r.monitors():
		return notAuthorised("Not monitor user")
	case isAdmin && may != worker:
	case may == policymaker && (!isPolicymaker || r.shut()):
		return notAuthorised(object)
	case (may == worker || may == reader || may == watcher) && r.shut(), may == visible && !r.monitors() && r.shut():
		return notAuthorised("User not authorised to access virtual host")
	}
	return nil
}

// isMember reports whether the user has any tag that gives access to the API.
func (r *request) isMember() bool {
	return r.monitors() || r.user.HasTag("policymaker") || r.user.HasTag("management")
}

// shut reports whether the path's vhost exists but the user has no permissions in it.
func (r *request) shut() bool {
	at := r.path.arg("vhost")
	if at < 0 || r.user.MayOpen(r.args[at]) {
		return false
	}
	_, err := r.srv.opt.Broker.VHost(r.args[at])
	return err == nil
}

// sees reports whether the user may see the contents of a vhost.
func (r *request) sees(vhost string) bool {
	return r.user.HasTag("administrator") || r.user.MayOpen(vhost)
}

// monitors reports whether the user may see other users' connections and statistics.
func (r *request) monitors() bool {
	return r.user.HasTag("administrator") || r.user.HasTag("monitoring")
}
