package mgmt

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// A Linker provides information about federation links and shovels, and operations on them.
type Linker interface {
	FederationLinks() []link.Status
	RestartFederationLink(id string) (found bool)
	Shovels() []link.Status
	RestartShovel(vhost, name string) (found bool)
	// CheckLink checks whether a parameter of component shovel or federation-upstream would work. It takes until the
	// other brokers have answered, or until ctx ends.
	CheckLink(ctx context.Context, p broker.Parameter) []link.Step
}

// shovels lists the shovels. Those of the settings belong to no vhost, and are visible to administrators only.
func (r *request) shovels() error {
	return r.links(slices.DeleteFunc(r.srv.opt.Host.Shovels(), func(s link.Status) bool {
		if s.VHost == "" {
			return r.vhost != nil || !r.user.HasTag("administrator")
		}
		return r.outOfView(s.VHost)
	}))
}

// federationLinks lists the federation links, or only those that are not running.
func federationLinks(down bool) func(*request) error {
	return func(r *request) error {
		hidden := func(s link.Status) bool { return down && !s.Down || r.outOfView(s.VHost) }
		return r.links(slices.DeleteFunc(r.srv.opt.Host.FederationLinks(), hidden))
	}
}

func (r *request) restartFederationLink() error {
	for _, s := range r.srv.opt.Host.FederationLinks() {
		if s.ID == r.arg("id") && s.VHost == r.vhost.Name && r.srv.opt.Host.RestartFederationLink(s.ID) {
			return r.done()
		}
	}
	return errNotFound
}

func (r *request) outOfView(vhost string) bool {
	return r.vhost != nil && r.vhost.Name != vhost || !r.sees(vhost)
}

func (r *request) links(all []link.Status) error {
	return merged(r, view.Source[link.Status]{Items: all, Put: r.putLink})
}

// putLink writes RabbitMQ's members, and some of Warren's own.
func (r *request) putLink(e *view.Encoder, s link.Status) {
	e.String("node", r.srv.opt.Node)
	for _, f := range s.Facts {
		e.Value(f.Name, f.Value)
	}
	e.Int("forwarded", int64(s.Moved))
	if s.Waiting >= 0 {
		e.Int("messages_behind", s.Waiting)
		e.Float("seconds_behind", s.Behind.Seconds())
	}
	if s.Kind == link.Federation {
		r.putLocalChannel(e, s.LocalConn)
	}
	if s.Error != "" {
		e.String("last_error", s.Error)
		e.String("last_error_at", link.Timestamp(s.FailedAt))
	}
}

// putLocalChannel writes the channel on which a link publishes here, for its message rates. connection is "" if there
// is none.
func (r *request) putLocalChannel(e *view.Encoder, connection string) {
	c, ok := r.srv.opt.Broker.Client(connection)
	if !ok {
		return
	}
	if all := c.Channels(); len(all) > 0 && e.Object("local_channel") {
		r.putChannel(e, &all[0])
		e.End()
	}
}

const shovelComponent = "shovel"

func (r *request) oneShovel() error {
	p, ok := r.vhost.Parameter(shovelComponent, r.arg("name"))
	if !ok {
		return errNotFound
	}
	return r.object(func(e *view.Encoder) { r.writeParameter(e, p) })
}

func (r *request) deleteShovel() error { return r.forgetParameter(shovelComponent) }

func (r *request) restartShovel() error {
	if !r.srv.opt.Host.RestartShovel(r.vhost.Name, r.arg("name")) {
		return errNotFound
	}
	return r.done()
}

// checkTime is the time limit for a check, shorter than the time-outs of clients.
const checkTime = 20 * time.Second

// checkLink checks the parameter in the body before it is set. The member name may say which parameter it is to
// replace. If the value is unchanged, that parameter is checked as it runs, with the rights of its author.
func (r *request) checkLink() error {
	component := r.arg("component")
	if !parameter.IsLink(component) {
		return errNotFound
	}
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("value")
	name := b.string("name", "")
	if b.err != nil {
		return b.err
	}
	stored, exists := r.vhost.Parameter(component, name)
	p := broker.Parameter{VHost: r.vhost.Name, Component: component, Author: r.author()}
	p.Value, err = r.unmasked(b.members["value"], stored.Value)
	if err != nil {
		return err
	}
	if exists && reflect.DeepEqual(p.Value, stored.Value) {
		p = stored
	} else if err := cmp.Or(parameter.Check(component, "check", p.Value), r.mayLink(p.Value)); err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(r.Context(), checkTime)
	defer stop()
	steps := r.srv.opt.Host.CheckLink(ctx, p)
	return list(r, view.Source[link.Step]{Items: steps, Put: func(e *view.Encoder, s link.Step) {
		e.String("step", s.What)
		e.Bool("ok", s.Err == nil)
		if s.Err != nil {
			e.String("reason", link.Reason(s.Err))
		}
	}})
}
