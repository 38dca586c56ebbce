package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/federation"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/event"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/shovel"
)

// links are the node's federation links and shovels: its connections to other brokers.
type links struct {
	dial       link.Dialer
	federation *federation.Federation
	shovels    *shovel.Shovels
}

// startLinks is called once the node serves clients, because links are clients too.
func (n *Node) startLinks(users *auth.Store, static []shovel.Static) {
	near := func(u *link.URI, author parameter.Author) (net.Conn, string, error) {
		if author.IsZero() {
			return n.join(users, u)
		}
		return n.joinFor(author, users, u)
	}
	dial := link.Dialer{Local: near, Exempt: link.Exemptions(n.cfg.Links), BodyMax: uint64(n.cfg.MaxMessageSize),
		Network: n.machine.Network}
	l := &links{
		dial: dial,
		federation: federation.New(federation.Options{
			Broker: n.broker, Dial: dial, Log: n.log, RunsHere: n.runsLink, Serves: n.leadsQueue,
		}),
		shovels: shovel.New(shovel.Options{
			Broker: n.broker, Dial: dial, Log: n.log, RunsHere: n.runsLink, Static: static,
		}),
	}
	n.links.Store(l)
	l.changed() // changes before the Store were not passed on
}

// runsLink reports whether this node runs the link with the given key. In a cluster each link belongs to one node; a
// single node runs all. Whenever the answer may have changed, definitionsChanged makes the links check again.
func (n *Node) runsLink(key string) bool {
	m := n.member.Load()
	return m == nil || m.Runs(key)
}

// leadsQueue reports whether this node, rather than another one in its cluster, leads a queue.
func (n *Node) leadsQueue(q *broker.Queue) bool {
	m := n.member.Load()
	return m == nil || m.Leads(q.Number())
}

func (n *Node) stopLinks() {
	if l := n.links.Swap(nil); l != nil {
		l.federation.Close()
		l.shovels.Close()
	}
}

// definitionsChanged notifies the links that the definitions have changed. It does not block.
func (n *Node) definitionsChanged() {
	if l := n.links.Load(); l != nil {
		l.changed()
	}
}

func (l *links) changed() {
	l.federation.Changed()
	l.shovels.Changed()
}

// Shovels implements mgmt.Host.
func (n *Node) Shovels() []link.Status {
	if l := n.links.Load(); l != nil {
		return l.shovels.Statuses()
	}
	return nil
}

// FederationLinks implements mgmt.Host.
func (n *Node) FederationLinks() []link.Status {
	if l := n.links.Load(); l != nil {
		return l.federation.Statuses()
	}
	return nil
}

// allLinks returns the status of all federation links and shovels of the node.
func (n *Node) allLinks() []link.Status { return append(n.FederationLinks(), n.Shovels()...) }

// RestartFederationLink implements mgmt.Host.
func (n *Node) RestartFederationLink(id string) (found bool) {
	l := n.links.Load()
	return l != nil && l.federation.Restart(id)
}

// RestartShovel implements mgmt.Host.
func (n *Node) RestartShovel(vhost, name string) (found bool) {
	l := n.links.Load()
	return l != nil && l.shovels.Restart(vhost, name)
}

// CheckLink implements mgmt.Host.
func (n *Node) CheckLink(ctx context.Context, p parameter.Parameter) []link.Step {
	l := n.links.Load()
	if l == nil {
		return nil
	}
	dial := l.dial.For(p.Author)
	value, _ := p.Value.(map[string]any)
	if p.Component == "shovel" {
		return shovel.Check(ctx, &dial, value)
	}
	return federation.Check(ctx, &dial, p.VHost, n.broker.ClusterName(), value)
}

// staticShovels parses the shovels in the settings. As in RabbitMQ, an invalid one does not stop the broker.
func (n *Node) staticShovels() (out []shovel.Static) {
	for _, s := range n.cfg.Shovels {
		st, err := shovel.ParseStatic(s.Name, s.Definition)
		if err != nil {
			n.log.Error("invalid shovel in the settings skipped", "shovel", s.Name, "error", err)
			continue
		}
		for _, w := range st.Warnings() {
			n.log.Warn(w.What(), "shovel", s.Name, "reason", w.Why)
		}
		out = append(out, st)
	}
	return out
}

// InvalidShovels returns a warning for each shovel in the settings that a start would skip. They are not errors,
// because the broker starts nevertheless.
func InvalidShovels(cfg *config.Config) (warnings []config.Warning) {
	where := map[string]string{}
	for _, v := range cfg.Values() {
		where[v.Key] = v.Where
	}
	for _, s := range cfg.Shovels {
		if _, err := shovel.ParseStatic(s.Name, s.Definition); err != nil {
			key := "warren.shovel." + s.Name
			text := fmt.Sprintf("%s: invalid shovel, skipped at the start: %v", key, err)
			warnings = append(warnings, config.Warning{Where: where[key], Text: text})
		}
	}
	return warnings
}

// join connects a link to this node, with the permissions of the URI's user. Only a user of another back end than
// internal may need the URI's password. Without a user the link acts as the node itself, which has all permissions and
// may impersonate any user.
func (n *Node) join(users *auth.Store, u *link.URI) (net.Conn, string, error) {
	if u.User == "" {
		session := users.Root(event.InternalUser)
		session.Tags = append(session.Tags, "impersonator")
		return n.joinAs(session, u)
	}
	session, own := users.Trusted(u.User)
	if !own {
		var steps []auth.Step
		session, steps = users.Authenticate(auth.Credentials{Name: u.User, Password: u.Password,
			Verified: u.Password == ""})
		if session == nil { // policymakers see the error, and are not told why a login fails
			name := auth.SafeName(u.User)
			n.log.Warn("login of a link refused", "user", name, "reason", auth.FormatSteps(steps))
			return nil, "", fmt.Errorf("there is no user '%s', or its login was refused: the log has the reason", name)
		}
	}
	return n.joinAs(session, u)
}

// joinFor is like join, for a link that has an author. Without a password the link acts as the author. With a password
// the link logs in like a client on another machine.
func (n *Node) joinFor(author parameter.Author, users *auth.Store, u *link.URI) (net.Conn, string, error) {
	name := cmp.Or(u.User, author.User)
	var session *auth.Session
	var err error
	switch {
	case u.Password != "":
		// All links have the same address. One author's guesses must not pass as those of another's working link.
		peer := auth.Peer{Addr: netip.IPv4Unspecified(), Software: "link " + author.User}
		session, err = users.AdmitPeer(auth.Credentials{Name: name, Password: u.Password}, peer)
	case name == author.User:
		session, err = sessionOf(author, users)
	default:
		err = errors.New("the URI has no password")
	}
	if err != nil { // policymakers see the error, and are not told why a login fails
		name = auth.SafeName(name)
		n.log.Warn("login of a link refused", "user", name, "defined_by", author.User, "reason", err)
		return nil, "", fmt.Errorf("there is no user '%s', or its login was refused: the log has the reason", name)
	}
	return n.joinAs(session, u)
}

// joinAs opens an in-process connection in the protocol of u.
func (n *Node) joinAs(session *auth.Session, u *link.URI) (net.Conn, string, error) {
	p := n.servers[config.AMQPName].Protocol
	if u.AMQP10 {
		p = cmp.Or(n.byHeader()[amqp10.SASLHeader], p) // which then refuses the header
	}
	return n.sessions.Join(p, session)
}

// sessionOf returns a session for the author of a link, without a password.
func sessionOf(author parameter.Author, users *auth.Store) (*auth.Session, error) {
	backends := config.Link{Authn: author.Authn, Authz: author.Authz}
	if session, ok := users.Trusted(author.User); ok && session.Backends() == backends {
		return session, nil
	}
	session, err := users.Admit(auth.Credentials{Name: author.User, Verified: true}, netip.IPv4Unspecified())
	if err == nil && session.Backends() != backends {
		return nil, errors.New("another back end now has a user of that name")
	}
	return session, err
}
