package rest

import (
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
)

// Access is the right that a route requires. Tags include others: administrator includes all, monitoring and
// policymaker include management. Administrators can see every vhost, and set policies and parameters there. To work in
// a vhost like a client an administrator needs permissions, as everybody does.
type Access uint8

// The rights that routes require. All but Backup and Public need a tag that gives access to the API.
const (
	Management   Access = iota // any such tag
	VHostUser                  // permissions in the path's vhost
	VHostReader                // VHostUser, or the tag administrator
	VHostViewer                // VHostUser, or the tag monitoring
	Monitor                    // the tag monitoring
	VHostMonitor               // the tag monitoring, and VHostReader if the path has a vhost: the route shows messages
	Policymaker                // the tag policymaker, and VHostReader if the path has a vhost
	Admin                      // the tag administrator
	Backup                     // the tag administrator, or the tag warren-backup, which allows nothing else
	Public                     // no login
)

// Authorize returns an error with RabbitMQ's text if the user lacks a right. The server has already checked the route's
// Access.
func (r *Request) Authorize(need Access) error {
	if need == Public || need == Backup && r.User.HasTag(config.BackupUser) {
		return nil
	}
	isAdmin, isPolicymaker := r.User.HasTag("administrator"), r.User.HasTag("policymaker")
	switch {
	case !r.HasManagementTag():
		return NotAuthorised("Not management user")
	case (need == Admin || need == Backup) && !isAdmin:
		return NotAuthorised("Not administrator user")
	case (need == Monitor || need == VHostMonitor) && !r.CanMonitor():
		return NotAuthorised("Not monitor user")
	case isAdmin && need != VHostUser:
	case need == Policymaker && (!isPolicymaker || r.vhostDenied()):
		return NotAuthorised("User not authorised to access object")
	case (need == VHostUser || need == VHostReader || need == VHostMonitor) && r.vhostDenied(),
		need == VHostViewer && !r.CanMonitor() && r.vhostDenied():
		return NotAuthorised("User not authorised to access virtual host")
	}
	return nil
}

// vhostDenied reports whether the path's vhost exists but the user has no permissions in the vhost.
func (r *Request) vhostDenied() bool {
	name, ok := r.LookupParam("vhost")
	if !ok || r.User.MayOpen(name) {
		return false
	}
	_, err := r.Broker().VHost(name)
	return err == nil
}

// HasManagementTag reports whether the user has any tag that gives access to the API.
func (r *Request) HasManagementTag() bool {
	return r.CanMonitor() || r.User.HasTag("policymaker") || r.User.HasTag("management")
}

// CanMonitor reports whether the user may see other users' connections and statistics.
func (r *Request) CanMonitor() bool {
	return r.User.HasTag("administrator") || r.User.HasTag("monitoring")
}

// CanSeeClientsOf reports whether the user may see the connections of a user. owner is "" if that user is unknown.
func (r *Request) CanSeeClientsOf(owner string) bool {
	return r.CanMonitor() || owner != "" && owner == r.User.UserName
}

// CanRead reports whether the user may see the contents of a vhost.
func (r *Request) CanRead(vhost string) bool {
	return r.User.HasTag("administrator") || r.User.MayOpen(vhost)
}

// ReadableVHosts returns the path's vhost. For a path without a vhost the result is all vhosts that the user CanRead.
func (r *Request) ReadableVHosts() []*broker.VHost {
	if r.VHost != nil {
		return []*broker.VHost{r.VHost}
	}
	return slices.DeleteFunc(r.Broker().VHosts(), func(v *broker.VHost) bool { return !r.CanRead(v.Name) })
}

// VisibleVHosts is like ReadableVHosts, but a user who CanMonitor gets all vhosts.
func (r *Request) VisibleVHosts() []*broker.VHost {
	if r.VHost == nil && r.CanMonitor() {
		return r.Broker().VHosts()
	}
	return r.ReadableVHosts()
}

// Access returns the path's vhost with the user's permissions. The methods of broker.Access check the permissions for
// single objects.
func (r *Request) Access() broker.Access { return broker.Access{VHost: r.VHost, User: r.User} }

// OperatorName is the user name of requests on the control socket, the same as for RabbitMQ's command line.
const OperatorName = "rmq-cli"
