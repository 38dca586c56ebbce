package admin

import (
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// wantsUse reports whether the client asks for the use of each limit. Other clients get RabbitMQ's members alone: tools
// that compare the answer with their configuration would find a difference each time.
func wantsUse(r *rest.Request) bool { return r.QueryBool("used") }

func listVHostLimits(r *rest.Request) error {
	limited := slices.DeleteFunc(r.VisibleVHosts(), func(v *broker.VHost) bool { return len(v.Limits()) == 0 })
	return rest.WriteList(r, view.Source[*broker.VHost]{Items: limited, Put: func(e *view.Encoder, v *broker.VHost) {
		e.String("vhost", v.Name)
		view.Counts(e, "value", v.Limits())
		if wantsUse(r) {
			view.Counts(e, "used", v.Usage())
		}
	}})
}

func putVHostLimit(r *rest.Request) error {
	if r.VHost == nil {
		return rest.ErrNoVHost
	}
	value, err := readValue(r)
	if err != nil {
		return err
	}
	if err := r.VHost.SetLimit(r.Param("name"), term.Size(r.Param("name"), value)); err != nil {
		return err
	}
	emitVHostLimits(r)
	return r.NoContent()
}

func deleteVHostLimit(r *rest.Request) error {
	if r.VHost == nil {
		return rest.ErrNoVHost
	}
	if err := r.VHost.ClearLimit(r.Param("name")); err != nil {
		return err
	}
	emitVHostLimits(r)
	return r.NoContent()
}

// listUserLimits lists the limits of the path's user, or the limits of all users.
func (api *API) listUserLimits(r *rest.Request) error {
	all := api.Users.Users()
	if r.HasParam("user") {
		u, err := api.findUser(r)
		if err != nil {
			return err
		}
		all = []auth.User{u}
	}
	limited := slices.DeleteFunc(all, func(u auth.User) bool { return len(u.Limits) == 0 })
	return rest.WriteList(r, view.Source[auth.User]{Items: limited, Put: func(e *view.Encoder, u auth.User) {
		e.String("user", u.Name)
		view.Counts(e, "value", u.Limits)
		if wantsUse(r) && r.CanSeeClientsOf(u.Name) {
			view.Counts(e, "used", r.Broker().UserUsage(u.Name))
		}
	}})
}

func (api *API) putUserLimit(r *rest.Request) error {
	value, err := readValue(r)
	if err != nil {
		return err
	}
	name := r.Param("name")
	if err := api.Users.SetLimit(r.Param("user"), name, term.Size(name, value)); err != nil {
		return err
	}
	api.emitUserLimits(r)
	return r.NoContent()
}

func (api *API) deleteUserLimit(r *rest.Request) error {
	if _, err := api.findUser(r); err != nil {
		return err
	}
	if err := api.Users.ClearLimit(r.Param("user"), r.Param("name")); err != nil {
		return err
	}
	api.emitUserLimits(r)
	return r.NoContent()
}
