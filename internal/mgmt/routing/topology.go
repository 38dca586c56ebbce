package routing

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/graph"
	"github.com/warrenmq/warren/internal/mgmt/queues"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// getTopology returns a graph of the vhost, or of the surroundings of one exchange or queue. The graph can include the
// route of a message.
func (api *API) getTopology(r *rest.Request) error {
	q := r.URL.Query()
	t := r.VHost.Table()
	var around *graph.Object
	switch {
	case q.Has("queue"):
		around = &graph.Object{Kind: graph.Queue, Name: q.Get("queue")}
		if _, ok := t.Queue(around.Name); !ok {
			return rest.ErrNotFound
		}
	case q.Has("exchange"):
		around = &graph.Object{Kind: graph.Exchange, Name: rest.ExchangeName(q.Get("exchange"))}
		if _, ok := t.Exchange(around.Name); !ok {
			return rest.ErrNotFound
		}
	}
	var explanation *inspect.RouteExplanation
	var steps []*exchange.Step
	if q.Has("message") {
		b := rest.ParseBody([]byte(q.Get("message")))
		var err error
		explanation, err = explainMessage(r, rest.ExchangeName(b.String("exchange", "")), b)
		if err != nil {
			return err
		}
		for s := range explanation.Steps {
			steps = append(steps, s)
		}
	}
	links := append(api.linkArcs(r), subscriptionArcs(t)...)
	v := &graph.VHost{Table: t, DeadLetters: deadLetterTarget, Links: links, Queues: queues.WithoutParts(t)}
	p := graph.Build(v, around, steps)
	return r.WriteObject(func(e *view.Encoder) {
		e.Int("exchange_count", int64(t.ExchangeCount()))
		e.Int("queue_count", int64(t.QueueCount()))
		e.Int("left_out", int64(p.Omitted))
		writeGraph(e, t, p)
		if explanation != nil && e.Object("route") {
			writeExplanation(e, explanation)
			e.End()
		}
	})
}

func deadLetterTarget(q *exchange.Queue) (x, key string, ok bool) {
	return broker.QueueOf(q).Resolved().DeadLetterTarget()
}

// subscriptionArcs returns an arc to each subscription from its stream.
func subscriptionArcs(t *exchange.Table) (out []graph.Arc) {
	for to := range t.NonSessionQueues() {
		if !to.Subscription {
			continue
		}
		for q := range broker.QueueOf(to).Parts {
			out = append(out, graph.Arc{By: graph.Subscribed, Key: q.Resolved().SelectorText(),
				From: graph.Object{Kind: graph.Queue, Name: q.Config().Subscribed.Stream},
				To:   graph.Object{Kind: graph.Queue, Name: to.Name}})
		}
	}
	return out
}

func writeGraph(e *view.Encoder, t *exchange.Table, p *graph.Graph) {
	for _, n := range view.Objects(e, "nodes", p.Nodes) {
		e.String("kind", string(n.Kind))
		e.String("name", n.Name)
		if n.Kind == graph.Exchange {
			e.StringOrNull("type", n.Type) // null: the exchange does not exist
		}
		if q, ok := t.Queue(n.Name); ok && n.Kind == graph.Queue && n.Count == 0 {
			e.String("queue_type", broker.QueueOf(q).Config().Type.String())
			e.Bool("subscription", q.Subscription)
		}
		if n.Count > 0 {
			e.Int("count", int64(n.Count))
			e.Strings("names", n.Names)
		}
		e.Bool("on_route", n.OnRoute)
		e.Int("outside", int64(n.Outside))
	}
	for _, edge := range view.Objects(e, "edges", p.Edges) {
		e.Int("from", int64(edge.From))
		e.Int("to", int64(edge.To))
		e.String("by", string(edge.By))
		e.Bool("on_route", edge.OnRoute)
		e.Int("count", int64(edge.Count))
		for _, l := range view.Objects(e, "keys", edge.Keys) {
			e.String("key", l.Key)
			e.Table("arguments", l.Args)
		}
	}
}

// linkArcs returns the shovels and federation links of all nodes that begin or end in the vhost, if the user may see
// the links.
func (api *API) linkArcs(r *rest.Request) (out []graph.Arc) {
	if !r.CanMonitor() {
		return nil
	}
	for _, kind := range []struct {
		path string
		own  func() []link.Status
		lead func(r *rest.Request, facts map[string]any) (graph.Arc, bool)
	}{
		{"/api/federation-links", api.Links.FederationLinks, federationArc},
		{"/api/shovels", api.Links.Shovels, shovelArc},
	} {
		var all []map[string]any
		for _, s := range kind.own() {
			if s.VHost == "" && r.User.HasTag("administrator") || s.VHost != "" && r.CanRead(s.VHost) {
				all = append(all, term.Object(s.Facts))
			}
		}
		for _, a := range r.AskPeers(rest.PeerRequest{Method: http.MethodGet, Path: kind.path, Query: url.Values{}}) {
			all = append(all, a.Objects()...)
		}
		for _, facts := range all {
			if l, ok := kind.lead(r, facts); ok {
				out = append(out, l)
			}
		}
	}
	return out
}

func fact(facts map[string]any, name string) string {
	s, _ := facts[name].(string)
	return s
}

// federationArc converts a federation link to an arc.
func federationArc(r *rest.Request, facts map[string]any) (graph.Arc, bool) {
	if fact(facts, "vhost") != r.VHost.Name {
		return graph.Arc{}, false
	}
	kind := graph.Kind(fact(facts, "type"))
	upstream := fact(facts, "upstream")
	return graph.Arc{By: graph.Federation, Key: upstream,
		To:   graph.Object{Kind: kind, Name: fact(facts, string(kind))},
		From: graph.Object{Kind: graph.Elsewhere, Name: fact(facts, "upstream_"+string(kind)) + " @ " + upstream}}, true
}

// shovelArc converts a shovel to an arc, if one of its ends is in the vhost.
func shovelArc(r *rest.Request, facts map[string]any) (graph.Arc, bool) {
	from, fromHere := shovelEnd(r, facts, "src")
	to, toHere := shovelEnd(r, facts, "dest")
	return graph.Arc{By: graph.Shovel, Key: fact(facts, "name"), From: from, To: to}, fromHere || toHere
}

func shovelEnd(r *rest.Request, facts map[string]any, end string) (o graph.Object, here bool) {
	o = graph.Object{Kind: graph.Queue, Name: fact(facts, end+"_queue")}
	if o.Name == "" {
		o = graph.Object{Kind: graph.Exchange, Name: fact(facts, end+"_exchange")}
	}
	if address := fact(facts, end+"_address"); address != "" { // which only its broker can interpret
		return graph.Object{Kind: graph.Elsewhere, Name: address + " @ " + fact(facts, end+"_uri")}, false
	}
	at := fact(facts, end+"_uri")
	if u, err := link.ParseURI(at, "/"); err == nil {
		if u.Host == "" && u.VHost == r.VHost.Name {
			return o, true
		}
		at = u.VHost
		if u.Host != "" {
			at = u.Host + "/" + strings.TrimPrefix(u.VHost, "/")
		}
	}
	return graph.Object{Kind: graph.Elsewhere, Name: strings.TrimPrefix(o.Name+" @ "+at, " @ ")}, false
}
