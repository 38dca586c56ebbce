package federation

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"sync"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/queue"
)

// Options are the parameters of New.
type Options struct {
	Broker   *broker.Broker
	Dial     link.Dialer
	Log      *slog.Logger
	RunsHere func(key string) bool // see link.Options
	// Serves reports whether this node leads a queue: the queue's links run there. Call Changed when its result
	// changes.
	Serves func(*broker.Queue) bool
}

// A Federation runs the links that policies define, until it is closed. Their objects at the upstreams then remain, and
// store messages until the next start.
type Federation struct {
	opt Options
	*link.Supervisor
}

// New creates a Federation and starts its links.
func New(opt Options) *Federation {
	f := &Federation{opt: opt}
	log := opt.Log.With("category", "federation")
	f.Supervisor = link.NewSupervisor(link.Options{
		Log: log, Jobs: f.jobs, RunsHere: opt.RunsHere, Changed: f.emitEvent, Status: status,
	})
	return f
}

// jobs returns the links that policies define.
func (f *Federation) jobs() (out []link.Job) {
	former := sync.OnceValue(f.formerNames)
	for _, v := range f.opt.Broker.VHosts() {
		if !federated(v) {
			continue
		}
		known := make(patterns)
		for x := range v.Table().Exchanges() {
			if x.Name == "" || x.Internal {
				continue
			}
			e := v.EffectiveExchange(x.Name)
			for _, u := range upstreams(v, e.Definition, x.Name, known) {
				out = append(out, orMissing(f.exchangeJob(v, x, u, e.User.Name, former()), &u))
			}
		}
		for t := range v.Table().Queues() {
			q := broker.QueueOf(t)
			if !federable(q.Config()) || !f.opt.Serves(q) {
				continue
			}
			e := q.Effective()
			for _, u := range upstreams(v, e.Definition, t.Name, known) {
				out = append(out, orMissing(f.queueJob(v, q, u, e.User.Name), &u))
			}
		}
	}
	return out
}

// federable reports whether a queue may have links. As in RabbitMQ a stream has none: it is never empty, so its
// consumers cannot show that they want more. A subscription takes no messages.
func federable(cfg *queue.Config) bool {
	_, internal := cfg.Args.Lookup(purposeArg)
	return !internal && !cfg.Exclusive && cfg.Type != queue.Stream && cfg.Subscribed == nil
}

// clusterNames is the global parameter that records the names of this cluster since it has had exchange links, the
// latest first.
const (
	clusterNames    = "internal_federation_names"
	clusterNamesMax = 8
)

// formerNames returns the earlier names of this cluster, the latest first, and records the present one if it is new.
func (f *Federation) formerNames() (former []string) {
	now := f.opt.Broker.ClusterName()
	v, _ := f.opt.Broker.GlobalParameter(clusterNames)
	known, _ := v.([]any)
	names := []any{now}
	for _, name := range known {
		if s, ok := name.(string); ok && s != now && len(names) < clusterNamesMax {
			names, former = append(names, s), append(former, s)
		}
	}
	if len(known) == 0 || known[0] != any(now) {
		if err := f.opt.Broker.SetGlobalParameter(clusterNames, names); err != nil {
			f.opt.Log.Warn("cluster name not recorded for federation links", "name", now, "error", err)
		}
	}
	return former
}

// orMissing returns j. If the upstream does not exist it returns a job that only reports this, under another key: so
// the link of a deleted upstream counts as removed, and deletes its objects there.
func orMissing(j link.Job, u *upstream) link.Job {
	if u.Missing != "" {
		j.Key, j.Delay = key(j.Key, "", "", "", "missing"), 0
		j.Run = func(context.Context, *link.Link) error { return errors.New(u.Missing) }
	}
	return j
}

// federated reports whether any policy of v names upstreams.
func federated(v *broker.VHost) bool {
	for _, p := range v.Policies(false).All() {
		for _, key := range []string{keyUpstream, keySet, keyPattern} {
			if p.Definition[key] != nil {
				return true
			}
		}
	}
	return false
}

// purposeArg marks queues and exchanges declared by links.
const (
	purposeArg = "x-internal-purpose"
	purpose    = "federation"
)

// key returns a stable identifier of a link. It depends on the destination, the upstream, and the source there.
func key(vhost, kind, name, upstream, there string) string {
	h := fnv.New32a()
	fmt.Fprintf(h, "%q %q %q %q %q", vhost, kind, name, upstream, there)
	return fmt.Sprintf("%08x", h.Sum32())
}

// connectionName returns the name that both brokers show for a link's connections.
func connectionName(upstream, policy string) string {
	return fmt.Sprintf("Federation link (upstream: %s, policy: %s)", upstream, policy)
}

// The two ends of a link, as its errors name them.
const (
	atUpstream = "upstream"
	here       = "this broker"
)

// openChannels opens the channels of a link's pump, at the upstream and here. reopen replaces local after a failure.
// The caller closes the destination.
func openChannels(remote, local *link.Conn, reopen func(context.Context) (*link.Conn, error)) (
	from *client.Channel, to *link.Destination, err error) {
	from, err = remote.Channel()
	if err != nil {
		return nil, nil, link.At(atUpstream, err)
	}
	to = &link.Destination{End: here, Conn: local, Dial: reopen}
	to.Channel, err = local.Channel()
	return from, to, link.At(here, err)
}

// identified is implemented by the Config of each kind of link.
type identified interface {
	origin() (vhost string, u *upstream)
	identity() amqp.Table // in RabbitMQ's terms
}

var (
	_ identified = (*exchangeConfig)(nil)
	_ identified = (*queueConfig)(nil)
)

func status(l *link.Link) link.Status {
	c := l.Config.(identified)
	s := link.Status{Kind: link.Federation, Name: l.LogName, ID: l.Key, State: l.State()}
	var u *upstream
	s.VHost, u = c.origin()
	s.Facts = append(c.identity(), amqp.Field{Name: "id", Value: l.Key})
	add := func(name, value string) {
		if value != "" {
			s.Facts = append(s.Facts, amqp.Field{Name: name, Value: value})
		}
	}
	switch s.Phase {
	case link.Running:
		add("status", "running")
		add("local_connection", s.LocalConn)
	case link.Starting:
		add("status", "starting")
	default:
		s.Down = true
		add("status", "error")
		add("error", s.Error)
	}
	s.Facts = append(s.Facts, s.BlockedFacts()...)
	if s.From == "" && len(u.URIs) > 0 {
		if p, err := link.ParseURI(u.URIs[0], s.VHost); err == nil {
			s.From = p.Safe
		}
	}
	add("uri", s.From)
	add("selector", u.Selector)
	add("timestamp", link.Timestamp(s.Since))
	return s
}

// emitEvent publishes an event about a link whose state has changed.
func (f *Federation) emitEvent(l *link.Link) {
	if l.State().Phase == link.Removed {
		f.opt.Broker.Events.Emit("federation.link.removed", l.Config.(identified).identity)
		return
	}
	f.opt.Broker.Events.Emit("federation.link.status", func() amqp.Table { return status(l).Facts })
}
