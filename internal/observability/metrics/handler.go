package metrics

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// Options are the parameters of New.
type Options struct {
	Broker   *broker.Broker
	Log      *store.Store       // the message log; nil: none
	Scrubber *scrub.Scrubber    // nil: none
	Checker  *diagnosis.Checker // nil: none

	Links func() []link.Status // nil: none
	Host  rest.Host            // nil: not in a cluster

	Sources []Source

	WarrenVersion string

	Node      string // this node's name
	ClusterID string
	Version   string // of the compatible RabbitMQ
	Path      string // path of the metrics; "": /metrics
	PerObject bool   // Path has the metrics of each queue, connection and channel instead of totals
}

// A Source is a protocol's part of the metrics.
type Source struct {
	Family string // its name for /metrics/detailed; "": it has none
	// Write writes the metrics of some vhosts, for each object or as totals.
	Write func(p *Page, vhosts []*broker.VHost, perObject bool)
}

// A Handler answers scrapes.
type Handler struct {
	opt     Options
	path    string
	process *prometheus.Registry
	scrapes chan struct{} // has an element for each scrape that is being answered
}

// A scrape needs no login, and may hold the values of all objects in memory until its client has read them. So only a
// few scrapes run at a time, and the scrape of a client that does not read times out.
const (
	scrapesMax   = 4
	writeTimeout = 5 * time.Second // for each pageBuffer
)

// A timedWriter gives each write writeTimeout, and all writes together the time until end.
type timedWriter struct {
	http.ResponseWriter
	end time.Time
}

func (w timedWriter) Write(b []byte) (int, error) {
	http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(min(writeTimeout, time.Until(w.end))))
	return w.ResponseWriter.Write(b)
}

// New makes a Handler.
func New(opt Options) *Handler {
	h := &Handler{opt: opt, path: "/" + strings.Trim(opt.Path, "/"), process: prometheus.NewRegistry()}
	h.scrapes = make(chan struct{}, scrapesMax)
	if h.path == "/" {
		h.path = "/metrics"
	}
	h.process.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return h
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "Metrics can only be read.", http.StatusMethodNotAllowed)
		return
	}
	select {
	case h.scrapes <- struct{}{}:
		defer func() { <-h.scrapes }()
	case <-r.Context().Done():
		return
	case <-preauth.FromRequest(r).Closed():
		return
	}
	preauth.FromRequest(r).SetBusy(true) // until the first write
	p := &Page{w: timedWriter{w, time.Now().Add(time.Minute)}}
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	switch strings.TrimSuffix(r.URL.Path, "/") {
	case h.path:
		h.all(p, h.opt.PerObject)
	case h.path + "/per-object":
		h.all(p, true)
	case h.path + "/detailed":
		if err := h.detailed(p, r); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
	default:
		hint := fmt.Sprintf("Metrics are at %s, %[1]s/per-object and %[1]s/detailed.", h.path)
		http.Error(w, hint, http.StatusNotFound)
		return
	}
	p.flush()
}

// all writes all metrics, for each object or as totals.
func (h *Handler) all(p *Page, perObject bool) {
	const prefix = "rabbitmq_"
	s := h.snapshot()
	each := map[object][]*family{}
	var totals []*group
	for i := range groups {
		switch g := &groups[i]; {
		case g.name == "queue_consumer_count": // also in queue_metrics
		case perObject && g.of != node:
			each[g.of] = append(each[g.of], g.list()...)
		default:
			totals = append(totals, g)
			each[g.of] = append(each[g.of], slices.DeleteFunc(g.list(), func(f *family) bool { return !f.summed })...)
		}
	}
	q, lags := newTable(queues, each[queues], perObject), newTable(readers, each[readers], perObject)
	if perObject {
		h.read(queues, nil, q, &s.census)
	} else {
		h.sumQueues(q, &s.census)
	}
	if s.streamConsumers { // otherwise a second pass over all channels would find nothing
		h.read(readers, nil, lags, &s.census)
	}
	for _, g := range totals {
		g.total(p, prefix, s)
	}
	h.logins(p, prefix)
	h.totals(p, s)
	h.global(p, s)
	h.streamErrors(p)
	h.warrenMetrics(p, s)
	h.links(p, perObject, nil)
	for _, source := range h.opt.Sources {
		source.Write(p, h.vhosts(nil), perObject)
	}
	h.runtime(p)
	endpoint, others := "aggregated", []object{channels}
	if perObject {
		endpoint, others = "per-object", []object{exchanges, connections, channels}
	}
	h.identity(p, endpoint)
	q.write(p, prefix)
	lags.write(p, prefix)
	for _, of := range others {
		t := newTable(of, each[of], perObject)
		h.read(of, nil, t, &s.census)
		t.write(p, prefix)
	}
}

func (g *group) list() (out []*family) {
	for i := range g.families {
		out = append(out, &g.families[i])
	}
	return out
}

// total writes the node's totals.
func (g *group) total(p *Page, prefix string, s *snapshot) {
	for i := range g.families {
		f := &g.families[i]
		if f.summed || f.noTotal {
			continue
		}
		p.Family(f.fullName(prefix), f.kind, f.help)
		switch {
		case f.node != nil:
			p.sample("", f.node(s))
		case g.of == channels:
			p.sample("", float64(s.onChannels.Get(f.field)))
		default:
			p.sample("", float64(s.node.Get(f.field)))
		}
	}
}

// detailed writes the groups selected by the request's parameters family and vhost. An unknown group is an error, as an
// empty result would look like an empty broker.
func (h *Handler) detailed(p *Page, r *http.Request) error {
	const prefix = "rabbitmq_detailed_"
	q := r.URL.Query()
	var in filter
	for _, v := range q["vhost"] {
		if in == nil {
			in = filter{}
		}
		in[v] = true
	}
	asked := q["family"]
	if bad := slices.IndexFunc(asked, func(name string) bool { return !h.known(name) }); bad >= 0 {
		return fmt.Errorf("unknown family %q; there are %s", asked[bad], strings.Join(h.names(), ", "))
	}
	each := map[object][]*family{}
	var snap *snapshot
	for i := range groups {
		g := &groups[i]
		partOfOther := g.name == "queue_consumer_count" && slices.Contains(asked, "queue_metrics")
		if !slices.Contains(asked, g.name) || partOfOther {
			continue
		}
		if g.of != node {
			each[g.of] = append(each[g.of], g.list()...)
			continue
		}
		if snap == nil {
			snap = h.snapshot()
		}
		g.total(p, prefix, snap)
	}
	for of := range objects {
		if len(each[of]) > 0 {
			t := newTable(of, each[of], true)
			h.read(of, in, t, new(census))
			t.write(p, prefix)
		}
	}
	for _, s := range special {
		if slices.Contains(asked, s.name) {
			s.write(h, p, in)
		}
	}
	for _, s := range h.opt.Sources {
		if s.Family != "" && slices.Contains(asked, s.Family) {
			s.Write(p, h.vhosts(in), true)
		}
	}
	h.identity(p, "detailed")
	return nil
}

// runtime writes the metrics of Prometheus' own collectors for the process and the Go runtime.
func (h *Handler) runtime(p *Page) {
	p.flush()
	families, err := h.process.Gather()
	for _, f := range families {
		_, failed := expfmt.MetricFamilyToText(p.w, f)
		err = errors.Join(err, failed)
	}
	_ = err // nothing can be done: the response has begun, or the client is gone
}
