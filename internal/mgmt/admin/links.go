package admin

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Links lists, restarts and checks the federation links and shovels of this node.
type Links interface {
	FederationLinks() []link.Status
	RestartFederationLink(id string) (found bool)
	Shovels() []link.Status
	RestartShovel(vhost, name string) (found bool)
	// CheckLink checks whether a parameter of component shovel or federation-upstream would work. CheckLink blocks
	// until the other brokers have answered, or until ctx ends.
	CheckLink(ctx context.Context, p parameter.Parameter) []link.Step
}

// listShovels lists the shovels. Shovels from the settings belong to no vhost, and are visible to administrators only.
func (api *API) listShovels(r *rest.Request) error {
	return writeLinks(r, slices.DeleteFunc(api.Links.Shovels(), func(s link.Status) bool {
		if s.VHost == "" {
			return r.VHost != nil || !r.User.HasTag("administrator")
		}
		return isHidden(r, s.VHost)
	}))
}

// listFederationLinks lists the federation links, or only the links that are not running.
func (api *API) listFederationLinks(down bool) rest.Handler {
	return func(r *rest.Request) error {
		hidden := func(s link.Status) bool { return down && !s.Down || isHidden(r, s.VHost) }
		return writeLinks(r, slices.DeleteFunc(api.Links.FederationLinks(), hidden))
	}
}

func (api *API) restartFederationLink(r *rest.Request) error {
	for _, s := range api.Links.FederationLinks() {
		if s.ID == r.Param("id") && s.VHost == r.VHost.Name && api.Links.RestartFederationLink(s.ID) {
			return r.NoContent()
		}
	}
	return rest.ErrNotFound
}

// isHidden reports whether a vhost is outside the request's path, or the user may not see its contents.
func isHidden(r *rest.Request, vhost string) bool {
	return r.VHost != nil && r.VHost.Name != vhost || !r.CanRead(vhost)
}

func writeLinks(r *rest.Request, all []link.Status) error {
	return rest.WriteMergedList(r, view.Source[link.Status]{Items: all, Put: rest.WithRequest(r, writeLink)})
}

// writeLink writes RabbitMQ's members, and some of Warren's own.
func writeLink(r *rest.Request, e *view.Encoder, s link.Status) {
	e.String("node", r.Node())
	for _, f := range s.Facts {
		e.Value(f.Name, f.Value)
	}
	e.Int("forwarded", int64(s.Moved))
	if s.Waiting >= 0 {
		e.Int("messages_behind", s.Waiting)
		e.Float("seconds_behind", s.Behind.Seconds())
	}
	if s.Kind == link.Federation {
		writeLocalChannel(r, e, s.LocalConn)
	}
	if s.Error != "" {
		e.String("last_error", s.Error)
		e.String("last_error_at", link.Timestamp(s.FailedAt))
	}
}

// writeLocalChannel writes the channel on which a link publishes here, for its message rates. connection is "" if the
// link has no local connection.
func writeLocalChannel(r *rest.Request, e *view.Encoder, connection string) {
	c, ok := r.Broker().Clients.Named(connection)
	if !ok {
		return
	}
	if all := c.Channels(); len(all) > 0 && e.Object("local_channel") {
		clients.WriteChannel(r, e, &all[0])
		e.End()
	}
}

const shovelComponent = "shovel"

func getShovel(r *rest.Request) error {
	p, ok := r.VHost.Parameter(shovelComponent, r.Param("name"))
	if !ok {
		return rest.ErrNotFound
	}
	return r.WriteObject(func(e *view.Encoder) { writeParameter(r, e, p) })
}

func deleteShovel(r *rest.Request) error { return removeParameter(r, shovelComponent) }

func (api *API) restartShovel(r *rest.Request) error {
	if !api.Links.RestartShovel(r.VHost.Name, r.Param("name")) {
		return rest.ErrNotFound
	}
	return r.NoContent()
}

// checkTimeout is the time limit for a check, shorter than the time-outs of clients.
const checkTimeout = 20 * time.Second

// checkLink checks the parameter in the body without setting the parameter. The member name may name a stored parameter
// to replace. If the value is unchanged, the stored parameter is checked, with the rights of its author.
func (api *API) checkLink(r *rest.Request) error {
	component := r.Param("component")
	if !parameter.IsLink(component) {
		return rest.ErrNotFound
	}
	b := r.ReadJSON()
	b.Require("value")
	name := b.String("name", "")
	if b.Err != nil {
		return b.Err
	}
	stored, exists := r.VHost.Parameter(component, name)
	p := parameter.Parameter{VHost: r.VHost.Name, Component: component, Author: linkAuthor(r)}
	var err error
	p.Value, err = unmask(r, b.Members["value"], stored.Value)
	if err != nil {
		return err
	}
	if exists && reflect.DeepEqual(p.Value, stored.Value) {
		p = stored
	} else if err := cmp.Or(parameter.Check(component, "check", p.Value), api.mayLink(r, p.Value)); err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(r.Context(), checkTimeout)
	defer stop()
	steps := api.Links.CheckLink(ctx, p)
	return rest.WriteList(r, view.Source[link.Step]{Items: steps, Put: func(e *view.Encoder, s link.Step) {
		e.String("step", s.What)
		e.Bool("ok", s.Err == nil)
		if s.Err != nil {
			e.String("reason", link.Reason(s.Err))
		}
	}})
}
