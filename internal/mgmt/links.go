package mgmt

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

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
	CheckLink(ctx context.Context, vhost, component string, value map[string]any) []link.Step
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
		r.putLocalChannel(e, s.Near)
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
	return r.object(func(e *view.Encoder) { putParameter(e, p) })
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

// checkLink checks the parameter in the body before it is set.
func (r *request) checkLink() error {
	component := r.arg("component")
	if component != shovelComponent && component != "federation-upstream" {
		return errNotFound
	}
	value, err := r.value()
	if err == nil {
		err = parameter.Check(component, "check", value)
	}
	if err == nil {
		err = r.mayLink(value)
	}
	if err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(r.Context(), checkTime)
	defer stop()
	members, _ := value.(map[string]any)
	steps := r.srv.opt.Host.CheckLink(ctx, r.vhost.Name, component, members)
	return list(r, view.Source[link.Step]{Items: steps, Put: func(e *view.Encoder, s link.Step) {
		e.String("step", s.What)
		e.Bool("ok", s.Err == nil)
		if s.Err != nil {
			e.String("reason", link.Reason(s.Err))
		}
	}})
}

// mayLink returns an error if a URI in a link's parameter leads to a vhost of this node that the user may not open.
// Otherwise the link would work there with the permissions of the node itself.
func (r *request) mayLink(value any) error {
	members, _ := value.(map[string]any)
	var faults []string
	for _, key := range []string{"uri", "src-uri", "dest-uri"} {
		list, ok := members[key].([]any)
		if !ok {
			list = []any{members[key]}
		}
		for _, v := range list {
			s, _ := v.(string)
			vhost := "/"
			if key == "uri" {
				vhost = r.vhost.Name
			}
			u, err := link.ParseURI(s, vhost)
			if err != nil || u.Host != "" {
				continue // invalid URIs are refused elsewhere
			}
			if _, err := r.srv.opt.Broker.VHost(u.VHost); err != nil || !r.user.MayOpen(u.VHost) {
				text := fmt.Sprintf(`user "%s" may not connect to vhost "%s"`, r.user.UserName, u.VHost)
				faults = append(faults, text)
			}
		}
	}
	return parameter.Invalid(faults...)
}

// askFirst asks the user's back end about the vhosts in a parameter before it calls change, which may hold a lock that
// other users need. The session remembers the answers for mayLink.
func askFirst(change func(*request) error) func(*request) error {
	return func(r *request) error {
		raw, err := r.read(maxBody)
		if err != nil {
			return err
		}
		if b, err := parseBody(raw); err == nil {
			r.mayLink(b.members["value"]) // change reports the faults, in its own order
		}
		r.Body = io.NopCloser(bytes.NewReader(raw))
		return change(r)
	}
}
