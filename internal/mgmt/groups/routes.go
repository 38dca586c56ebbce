package groups

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// An API has the calls about the groups of some kinds. All of them are Warren's own.
type API struct{ Kinds []Kind }

// Routes returns the calls of this package.
func (api *API) Routes() []rest.Route {
	return []rest.Route{
		rest.Get("groups", rest.Management, api.list),
		rest.Get("groups/{vhost}", rest.VHostReader, api.list),
		rest.Get("groups/{vhost}/{kind}/{name}", rest.VHostReader, api.get),
		rest.Delete("groups/{vhost}/{kind}/{name}", rest.VHostUser, api.delete),
		rest.Post("groups/{vhost}/{kind}/{name}/reset", rest.VHostUser, api.reset),
	}
}

// Parts returns this node's parts of the groups that the user may see.
func (api *API) Parts(r *rest.Request) (all []*Group) {
	untilStopped, done := r.UntilStopped()
	defer done()
	ctx, cancel := context.WithTimeout(untilStopped, surveyTimeout)
	defer cancel()
	name, one := r.LookupParam("name")
	for _, v := range r.ReadableVHosts() {
		parts := slices.DeleteFunc(survey(ctx, api.Kinds, v), func(g *Group) bool {
			return g.Visible != nil && !g.Visible(r)
		})
		s := sampleOf(v)
		if one && r.HasParam("kind") {
			parts = withClaimed(parts, name)
			setAges(ctx, v, parts, s.stored, lookupsMax)
		} else {
			setAges(ctx, v, parts, s.stored, lookupsMax/10)
		}
		s.inheritAges(parts)
		for _, g := range parts {
			if m := s.history[g.id()]; m != nil && r.Stats.Lengths != nil && one {
				for _, at := range m.Samples(r.Broker().Totals.Now(), *r.Stats.Lengths) {
					g.History = append(g.History, at.Get(stats.Ready))
				}
			}
		}
		all = append(all, parts...)
	}
	return all
}

// withClaimed returns the parts with a name, and the subscriptions that a group of that name may claim.
func withClaimed(parts []*Group, name string) []*Group {
	return slices.DeleteFunc(parts, func(g *Group) bool {
		return g.Name != name && (g.Kind != subscriptionKind || !strings.HasPrefix(g.Name, name))
	})
}

// gather returns the whole groups of the request. complete is false unless all nodes have contributed.
func (api *API) gather(r *rest.Request) (all []*Group, complete bool) {
	parts, q := api.Parts(r), r.AsPeerRequest()
	q.Method = http.MethodGet
	if r.Method == http.MethodPost {
		q.Path = strings.TrimSuffix(q.Path, "/reset")
	}
	missing := len(r.OtherNodes())
	for _, res := range r.AskPeers(q) {
		var theirs []*Group
		if res.Status == http.StatusOK && json.Unmarshal(res.Body, &theirs) == nil {
			parts, missing = append(parts, theirs...), missing-1
		}
	}
	return join(parts), missing == 0
}

// list lists the groups, or with the parameter topic or stream those that read it.
func (api *API) list(r *rest.Request) error {
	if r.Forwarded() {
		return r.WriteValue(api.Parts(r))
	}
	all, _ := api.gather(r)
	topic, stream := r.URL.Query().Get("topic"), r.URL.Query().Get("stream")
	all = slices.DeleteFunc(all, func(g *Group) bool {
		return topic != "" && !slices.Contains(g.Topics, topic) ||
			stream != "" && !slices.ContainsFunc(g.Positions, func(p Position) bool { return p.Stream == stream })
	})
	return rest.WriteList(r, view.Source[*Group]{
		Items: all, Name: func(g *Group) string { return g.Name }, Put: writeGroup,
	})
}

// find returns the path's group.
func (api *API) find(r *rest.Request) (*Group, error) {
	all, complete := api.gather(r)
	for _, g := range all {
		if g.Kind == r.Param("kind") && g.Name == r.Param("name") {
			return g, nil
		}
	}
	if !complete {
		return nil, rest.NewError(http.StatusServiceUnavailable, "unavailable",
			"no running node has the group, and a node does not answer")
	}
	return nil, rest.ErrNotFound
}

func (api *API) get(r *rest.Request) error {
	if r.Forwarded() {
		return r.WriteValue(api.Parts(r))
	}
	g, err := api.find(r)
	if err != nil {
		return err
	}
	return r.WriteObject(func(e *view.Encoder) {
		writeGroup(e, g)
		for _, p := range view.Objects(e, "partitions", g.Positions) {
			writePosition(e, &p)
		}
		writeHistory(r, e, g)
	})
}

func (api *API) kindOf(g *Group) Kind {
	return api.Kinds[slices.IndexFunc(api.Kinds, func(k Kind) bool { return k.Name == g.Kind })]
}

func (api *API) delete(r *rest.Request) error {
	g, err := api.find(r)
	if err != nil {
		return err
	}
	if remove := api.kindOf(g).Delete; remove != nil {
		return r.NoContentUnless(remove(r.Access(), g.Name))
	}
	return rest.BadRequest("a group of the kind %s cannot be deleted as a group", g.Kind)
}

func writeGroup(e *view.Encoder, g *Group) {
	e.String("name", g.Name)
	e.String("vhost", g.VHost)
	e.String("kind", g.Kind)
	e.StringOrNull("type", g.Type)
	e.StringOrNull("user", g.User)
	e.StringOrNull("queue", g.Queue)
	switch {
	case g.Rebalancing:
		e.String("state", "rebalancing")
	case g.Members > 0:
		e.String("state", "active")
	default:
		e.String("state", "empty")
	}
	e.Int("members", int64(g.Members))
	e.Strings("topics", g.Topics)
	if lag, age, ok := g.Lag(); ok {
		writeLag(e, lag, age)
	}
	if d := g.DeadLetters; d.Topic != "" {
		e.String("dead_letter_topic", d.Topic)
		e.Uint("dead_letters", d.Messages)
	}
}

func writeLag(e *view.Encoder, lag uint64, age int64) {
	e.Uint("lag", lag)
	if age > 0 || lag == 0 {
		e.Int("lag_seconds", age/1000)
	}
}

func writePosition(e *view.Encoder, p *Position) {
	e.String("topic", p.Topic)
	e.Int("partition", int64(p.Partition))
	e.StringOrNull("stream", p.Stream)
	e.StringOrNull("client", p.Client)
	e.StringOrNull("user", p.User)
	if p.Offset >= 0 {
		e.Int("offset", p.Offset)
	}
	if !p.Unknown && (p.Offset >= 0 || p.Stream == "") {
		writeLag(e, p.Lag, p.Age)
	}
}

// writeHistory writes the samples of the lag as the API writes those of a queue's length, if the request asks for them.
func writeHistory(r *rest.Request, e *view.Encoder, g *Group) {
	if r.Stats.Lengths == nil || !e.Object("lag_details") {
		return
	}
	times := (&stats.Snapshot{Now: r.Broker().Totals.Now()}).Samples(*r.Stats.Lengths)
	lags := append(g.History, make([]int64, len(times))...)
	for i, s := range view.Objects(e, "samples", times) {
		e.Int("sample", lags[i])
		e.Int("timestamp", s.At.UnixMilli())
	}
	e.End()
}
