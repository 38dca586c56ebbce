package admin

import (
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// filterByPath returns the entries that belong to the user and the vhost in the path, as far as the path has a user or
// a vhost.
func filterByPath[T any](r *rest.Request, all []T, ownerOf func(T) (user, vhost string)) []T {
	user, byUser := r.LookupParam("user")
	vhost, byVHost := r.LookupParam("vhost")
	return slices.DeleteFunc(all, func(e T) bool {
		u, v := ownerOf(e)
		return byUser && user != u || byVHost && vhost != v
	})
}

func (api *API) permissionsInPath(r *rest.Request) []auth.PermissionEntry {
	return filterByPath(r, api.Users.Permissions(), func(p auth.PermissionEntry) (string, string) {
		return p.User, p.Vhost
	})
}

func (api *API) topicPermissionsInPath(r *rest.Request) []auth.TopicPermissionEntry {
	return filterByPath(r, api.Users.TopicPermissions(), func(p auth.TopicPermissionEntry) (string, string) {
		return p.User, p.Vhost
	})
}

// checkPathExists returns an error if the user or the vhost in the path does not exist.
func (api *API) checkPathExists(r *rest.Request) error {
	if r.HasParam("user") {
		if _, err := api.findUser(r); err != nil {
			return err
		}
	}
	if r.HasParam("vhost") && r.VHost == nil {
		return rest.ErrNotFound
	}
	return nil
}

func (api *API) listPermissions(r *rest.Request) error {
	if err := api.checkPathExists(r); err != nil {
		return err
	}
	return rest.WriteList(r, view.Source[auth.PermissionEntry]{Items: api.permissionsInPath(r), Put: writePermission})
}

func writePermission(e *view.Encoder, p auth.PermissionEntry) {
	e.String("user", p.User)
	e.String("vhost", p.Vhost)
	e.String("configure", p.Configure)
	e.String("write", p.Write)
	e.String("read", p.Read)
}

func (api *API) getPermission(r *rest.Request) error {
	all := api.permissionsInPath(r)
	if len(all) == 0 {
		return rest.ErrNotFound
	}
	return r.WriteObject(func(e *view.Encoder) { writePermission(e, all[0]) })
}

var errNoUserOrVHost = rest.BadRequest("vhost_or_user_not_found")

func (api *API) putPermission(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("configure", "write", "read")
	p := auth.Permission{Configure: b.String("configure", ""), Write: b.String("write", ""), Read: b.String("read", "")}
	if b.Err != nil {
		return b.Err
	}
	if api.checkPathExists(r) != nil {
		return errNoUserOrVHost
	}
	isNew := len(api.permissionsInPath(r)) == 0
	if err := api.Users.SetPermission(r.Param("user"), r.VHost.Name, p); err != nil {
		return err
	}
	r.Emit("permission.created", "user", r.Param("user"), "vhost", r.VHost.Name,
		"configure", p.Configure, "write", p.Write, "read", p.Read)
	return r.Stored(isNew)
}

func (api *API) deletePermission(r *rest.Request) error {
	if len(api.permissionsInPath(r)) == 0 {
		return rest.ErrNotFound
	}
	if err := api.Users.ClearPermission(r.Param("user"), r.Param("vhost")); err != nil {
		return err
	}
	r.Emit("permission.deleted", "user", r.Param("user"), "vhost", r.Param("vhost"))
	return r.NoContent()
}

func (api *API) listTopicPermissions(r *rest.Request) error {
	if err := api.checkPathExists(r); err != nil {
		return err
	}
	return writeTopicPermissions(r, api.topicPermissionsInPath(r))
}

func writeTopicPermissions(r *rest.Request, all []auth.TopicPermissionEntry) error {
	return rest.WriteList(r, view.Source[auth.TopicPermissionEntry]{Items: all,
		Put: func(e *view.Encoder, p auth.TopicPermissionEntry) {
			e.String("user", p.User)
			e.String("vhost", p.Vhost)
			e.String("exchange", p.Exchange)
			e.String("write", p.Write)
			e.String("read", p.Read)
		}})
}

// listUserTopicPermissions lists the topic permissions of a user in a vhost. The status is 404 if there are none.
func (api *API) listUserTopicPermissions(r *rest.Request) error {
	all := api.topicPermissionsInPath(r)
	if len(all) == 0 {
		return rest.ErrNotFound
	}
	return writeTopicPermissions(r, all)
}

func (api *API) putTopicPermission(r *rest.Request) error {
	b := r.ReadJSON()
	b.Require("exchange", "write", "read")
	exchange := b.String("exchange", "")
	p := auth.TopicPermission{Write: b.String("write", ""), Read: b.String("read", "")}
	if b.Err != nil {
		return b.Err
	}
	if api.checkPathExists(r) != nil {
		return errNoUserOrVHost
	}
	isNew := len(api.topicPermissionsInPath(r)) == 0
	if err := api.Users.SetTopicPermission(r.Param("user"), r.VHost.Name, exchange, p); err != nil {
		return err
	}
	r.Emit("topic.permission.created", "user", r.Param("user"), "vhost", r.VHost.Name,
		"exchange", exchange, "write", p.Write, "read", p.Read)
	return r.Stored(isNew)
}

// deleteTopicPermissions deletes the user's topic permission for the exchange in the path, or all the user's topic
// permissions in the vhost if the path has no exchange.
func (api *API) deleteTopicPermissions(r *rest.Request) error {
	if len(api.topicPermissionsInPath(r)) == 0 {
		return rest.ErrNotFound
	}
	var exchange *string
	if name, ok := r.LookupParam("exchange"); ok {
		exchange = &name
	}
	if err := api.Users.ClearTopicPermission(r.Param("user"), r.Param("vhost"), exchange); err != nil {
		return err
	}
	r.Emit("topic.permission.deleted", "user", r.Param("user"), "vhost", r.Param("vhost"))
	return r.NoContent()
}
