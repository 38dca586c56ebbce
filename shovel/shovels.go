package shovel

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/link"
)

// Options are the parameters of New.
type Options struct {
	Broker   *broker.Broker
	Dial     link.Dialer
	Log      *slog.Logger
	RunsHere func(key string) bool // see link.Options
	Static   []Static
}

// Shovels runs all defined shovels, until it is closed. Unconfirmed messages then remain at their sources.
type Shovels struct {
	opt Options
	*link.Supervisor
	static *budget.Links // for the shovels of the settings, which have no vhost
}

// New creates Shovels and starts them.
func New(opt Options) *Shovels {
	s := &Shovels{opt: opt, static: opt.Broker.Pools.NewLinkBudget("settings")}
	log := opt.Log.With("category", "shovel")
	s.Supervisor = link.NewSupervisor(link.Options{
		Log: log, Jobs: s.jobs, RunsHere: opt.RunsHere, Changed: s.emitEvent, Status: status,
	})
	return s
}

func (s *Shovels) jobs() (out []link.Job) {
	for _, st := range s.opt.Static {
		out = append(out, s.job(config{Name: st.Name, Static: true, Definition: st.definition}, s.static))
	}
	for _, v := range s.opt.Broker.VHosts() {
		for _, p := range v.Parameters(component) {
			m, _ := p.Value.(map[string]any)
			out = append(out, s.job(config{VHost: v.Name, Name: p.Name, Definition: m, Author: p.Author}, &v.Links))
		}
	}
	return out
}

// A config is the configuration of a shovel.
type config struct {
	VHost, Name string // VHost is "" if Static is set
	Static      bool
	Cluster     string // name of this cluster
	Definition  definition
	Author      parameter.Author
}

func (s *Shovels) job(c config, memory *budget.Links) link.Job {
	c.Cluster = s.opt.Broker.ClusterName()
	sh := &shovel{config: c, broker: s.opt.Broker, dial: s.opt.Dial.For(c.Author)}
	about := fmt.Sprintf("shovel '%s' in vhost '%s'", c.Name, c.VHost)
	if c.Static {
		about = fmt.Sprintf("shovel '%s' of the settings", c.Name)
	}
	j := link.Job{
		Key: key(c.VHost, c.Name), LogName: about, Config: &c, Delay: c.Definition.delay(), Budget: memory, Run: sh.run,
	}
	if sh.checkDefinition() != nil {
		j.Delay = 0 // another attempt would not help
	}
	return j
}

func key(vhost, name string) string { return vhost + "\x00" + name }

// Restart restarts a shovel. It reports whether there is one.
func (s *Shovels) Restart(vhost, name string) bool { return s.Supervisor.Restart(key(vhost, name)) }

func status(l *link.Link) link.Status {
	c := l.Config.(*config)
	s := link.Status{Kind: link.Shovel, VHost: c.VHost, Name: c.Name, State: l.State()}
	add := func(name, value string) { s.Facts = append(s.Facts, amqp.Field{Name: name, Value: value}) }
	add("timestamp", link.Timestamp(s.Since))
	add("name", c.Name)
	if c.Static {
		add("type", "static")
	} else {
		add("vhost", c.VHost)
		add("type", "dynamic")
	}
	switch s.Phase {
	case link.Starting:
		add("state", "starting")
	case link.Running:
		add("state", "running")
	default:
		s.Down = true
		add("state", "terminated")
		if s.Phase == link.Done {
			add("reason", "done")
		} else {
			add("reason", s.Error)
		}
	}
	s.Facts = append(s.Facts, s.BlockedFacts()...)
	for _, end := range []struct {
		prefix, uri string
		members     []string
	}{{"src", s.From, sourceEnds}, {"dest", s.To, destinationEnds}} {
		if end.uri == "" {
			end.uri = safe(c.Definition.uris(end.prefix + "-uri"))
			if u := c.Definition.webhookURL(); u != nil && end.prefix == "dest" {
				end.uri = safeURL(u)
			}
		}
		add(end.prefix+"_uri", end.uri)
		protocol := term.Member(c.Definition, end.prefix+"-protocol", "amqp091")
		if end.prefix == "dest" && c.Definition.webhookURL() != nil {
			protocol = "http"
		}
		add(end.prefix+"_protocol", protocol)
		for _, m := range end.members {
			if v, ok := c.Definition.text(m); ok {
				add(strings.ReplaceAll(m, "-", "_"), v)
			}
		}
	}
	if text := c.Definition.selectorText(); text != "" {
		add("src_selector", text)
	}
	return s
}

// safe returns the first of uris without credentials.
func safe(uris []string) string {
	if len(uris) == 0 {
		return ""
	}
	u, err := link.ParseURI(uris[0], defaultVHost)
	if err != nil {
		return ""
	}
	return u.Safe
}

// emitEvent publishes an event about a shovel whose state has changed.
func (s *Shovels) emitEvent(l *link.Link) {
	if l.State().Phase == link.Removed {
		c := l.Config.(*config)
		s.opt.Broker.Events.Emit("shovel.worker.removed", func() amqp.Table {
			return amqp.Table{{Name: "name", Value: c.Name}, {Name: "vhost", Value: c.VHost}}
		})
		return
	}
	s.opt.Broker.Events.Emit("shovel.worker.status", func() amqp.Table {
		t := status(l).Facts
		for i := range t {
			if t[i].Name == "state" {
				t[i].Name = "status" // RabbitMQ's name for it in events
			}
		}
		return t
	})
}
