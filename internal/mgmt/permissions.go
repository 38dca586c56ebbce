package mgmt

import (
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// selected returns the entries that belong to the user and the vhost in the path, as far as it contains them.
func selected[T any](r *request, all []T, place func(T) (user, vhost string)) []T {
	user, vhost := r.path.arg("user"), r.path.arg("vhost")
	return slices.DeleteFunc(all, func(e T) bool {
		u, v := place(e)
		return user >= 0 && r.args[user] != u || vhost >= 0 && r.args[vhost] != v
	})
}

func (r *request) permissionsInView() []auth.PermissionEntry {
	return selected(r, r.srv.opt.Users.Permissions(), func(p auth.PermissionEntry) (string, string) {
		return p.User, p.Vhost
	})
}

func (r *request) topicPermissionsInView() []auth.TopicPermissionEntry {
	return selected(r, r.srv.opt.Users.TopicPermissions(), func(p auth.TopicPermissionEntry) (string, string) {
		return p.User, p.Vhost
	})
}

// exists returns an error if the user or the vhost in the path does not exist.
func (r *request) exists() error {
	if r.path.arg("user") >= 0 {
		if _, err := r.userArg(); err != nil {
			return err
		}
	}
	if r.path.arg("vhost") >= 0 && r.vhost == nil {
		return errNotFound
	}
	return nil
}

func (r *request) permissions() error {
	if err := r.exists(); err != nil {
		return err
	}
	return list(r, view.Source[auth.PermissionEntry]{Items: r.permissionsInView(), Put: putPermission})
}

func putPermission(e *view.Encoder, p auth.PermissionEntry) {
	e.String("user", p.User)
	e.String("vhost", p.Vhost)
	e.String("configure", p.Configure)
	e.String("write", p.Write)
	e.String("read", p.Read)
}

func (r *request) onePermission() error {
	all := r.permissionsInView()
	if len(all) == 0 {
		return errNotFound
	}
	return r.object(func(e *view.Encoder) { putPermission(e, all[0]) })
}

var errNoUserOrVHost = badRequest("vhost_or_user_not_found")

func (r *request) putPermission() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("configure", "write", "read")
	p := auth.Permission{Configure: b.string("configure", ""), Write: b.string("write", ""), Read: b.string("read", "")}
	if b.err != nil {
		return b.err
	}
	if r.exists() != nil {
		return errNoUserOrVHost
	}
	isNew := len(r.permissionsInView()) == 0
	if err := r.srv.opt.Users.SetPermission(r.arg("user"), r.vhost.Name, p); err != nil {
		return err
	}
	r.tell("permission.created", "user", r.arg("user"), "vhost", r.vhost.Name,
		"configure", p.Configure, "write", p.Write, "read", p.Read)
	return r.put(isNew)
}

func (r *request) deletePermission() error {
	if len(r.permissionsInView()) == 0 {
		return errNotFound
	}
	if err := r.srv.opt.Users.ClearPermission(r.arg("user"), r.arg("vhost")); err != nil {
		return err
	}
	r.tell("permission.deleted", "user", r.arg("user"), "vhost", r.arg("vhost"))
	return r.done()
}

func (r *request) topicPermissions() error {
	if err := r.exists(); err != nil {
		return err
	}
	return r.listTopicPermissions(r.topicPermissionsInView())
}

func (r *request) listTopicPermissions(all []auth.TopicPermissionEntry) error {
	return list(r, view.Source[auth.TopicPermissionEntry]{Items: all,
		Put: func(e *view.Encoder, p auth.TopicPermissionEntry) {
			e.String("user", p.User)
			e.String("vhost", p.Vhost)
			e.String("exchange", p.Exchange)
			e.String("write", p.Write)
			e.String("read", p.Read)
		}})
}

// userTopicPermissions lists the topic permissions of a user in a vhost. The status is 404 if there are none.
func (r *request) userTopicPermissions() error {
	all := r.topicPermissionsInView()
	if len(all) == 0 {
		return errNotFound
	}
	return r.listTopicPermissions(all)
}

func (r *request) putTopicPermission() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("exchange", "write", "read")
	exchange := b.string("exchange", "")
	p := auth.TopicPermission{Write: b.string("write", ""), Read: b.string("read", "")}
	if b.err != nil {
		return b.err
	}
	if r.exists() != nil {
		return errNoUserOrVHost
	}
	isNew := len(r.topicPermissionsInView()) == 0
	if err := r.srv.opt.Users.SetTopicPermission(r.arg("user"), r.vhost.Name, exchange, p); err != nil {
		return err
	}
	r.tell("topic.permission.created", "user", r.arg("user"), "vhost", r.vhost.Name,
		"exchange", exchange, "write", p.Write, "read", p.Read)
	return r.put(isNew)
}

// deleteTopicPermissions deletes the user's topic permission for the exchange in the path, or all in the vhost if the
// path has no exchange.
func (r *request) deleteTopicPermissions() error {
	if len(r.topicPermissionsInView()) == 0 {
		return errNotFound
	}
	var exchange *string
	if at := r.path.arg("exchange"); at >= 0 {
		exchange = &r.args[at]
	}
	if err := r.srv.opt.Users.ClearTopicPermission(r.arg("user"), r.arg("vhost"), exchange); err != nil {
		return err
	}
	r.tell("topic.permission.deleted", "user", r.arg("user"), "vhost", r.arg("vhost"))
	return r.done()
}
