package quota

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"
)

// A Cluster connects a Registry with those of the other nodes.
type Cluster interface {
	// Peers returns the other nodes that can be asked now.
	Peers() []string
	// Call passes a request to Registry.Answer on another node.
	Call(ctx context.Context, peer string, request []byte) (answer []byte, err error)
}

const (
	callTimeout = time.Second
	// reportTimeout is how long the last report of a silent node counts. Then the other nodes have its shares.
	reportTimeout = 5 * time.Second
)

// A request asks a node for its use. Requests and answers are JSON.
type request struct {
	Keys []Key `json:"keys,omitempty"` // none: all tenants with limits
}

// A use is what one node uses of a tenant's limits. An answer is a list of them.
type use struct {
	Key     Key            `json:"key"`
	Clients bool           `json:"clients,omitzero"` // the tenant has clients on the node
	Counts  [objects]int64 `json:"counts,omitzero"`
	Rates   [rates]rateUse `json:"rates,omitzero"`
	Stored  int64          `json:"stored,omitzero"` // bytes
}

// A report is a decoded answer. It is immutable.
type report map[Key]use

// A peer is another node. The Registry's mutex guards its fields.
type peer struct {
	report report
	at     time.Time // of the report
	asked  bool      // a poll is under way
	silent bool      // the last poll has failed
}

// use returns this node's use. The Registry's mutex is held.
func (t *tenant) use() use {
	u := use{Key: t.key, Clients: t.clients > 0, Counts: t.counts, Stored: t.stored}
	if t.storage != nil {
		u.Stored += t.storage.reserved.Load()
	}
	for i, l := range t.limiters {
		if l != nil {
			u.Rates[i] = l.use()
		}
	}
	return u
}

// add adds the use of another node.
func (u *use) add(other use) {
	for o, n := range other.Counts {
		u.Counts[o] += n
	}
	for i, r := range other.Rates {
		u.Rates[i].Used += r.Used
	}
	u.Stored += other.Stored
}

// Answer answers the request of another node.
func (r *Registry) Answer(text []byte) ([]byte, error) {
	var req request
	if err := json.Unmarshal(text, &req); err != nil {
		return nil, err
	}
	if req.Keys == nil {
		r.measure()
	}
	var uses []use
	add := func(t *tenant) {
		if u := t.use(); u != (use{Key: t.key}) {
			uses = append(uses, u)
		}
	}
	r.mu.Lock()
	for _, key := range req.Keys {
		if t := r.tenants[key]; t != nil {
			add(t)
		}
	}
	if req.Keys == nil {
		for _, t := range r.limited {
			add(t)
		}
	}
	r.mu.Unlock()
	return json.Marshal(uses)
}

// ask returns another node's use of the given tenants; without keys, of all tenants with limits.
func ask(ctx context.Context, c Cluster, name string, keys ...Key) (report, error) {
	ctx, stop := context.WithTimeout(ctx, callTimeout)
	defer stop()
	text, _ := json.Marshal(request{keys}) // cannot fail for this type
	text, err := c.Call(ctx, name, text)
	if err != nil {
		return nil, err
	}
	var uses []use
	if err := json.Unmarshal(text, &uses); err != nil {
		return nil, err
	}
	all := make(report, len(uses))
	for _, u := range uses {
		all[u.Key] = u
	}
	return all, nil
}

// poll drops the old reports. If active is true, it asks each node for a new report, without waiting.
func (r *Registry) poll(ctx context.Context, tasks *sync.WaitGroup, active bool) {
	var names []string
	if active && r.cluster != nil {
		names = r.cluster.Peers()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, p := range r.peers {
		if !active || time.Since(p.at) >= reportTimeout {
			p.report = nil
		}
		if p.report == nil && !p.asked && !slices.Contains(names, name) {
			delete(r.peers, name)
		}
	}
	for _, name := range names {
		if r.peers[name] == nil {
			r.peers[name] = new(peer)
		}
		if p := r.peers[name]; !p.asked {
			p.asked = true
			tasks.Go(func() { r.pollPeer(ctx, name, p) }) // ends with the call
		}
	}
}

func (r *Registry) pollPeer(ctx context.Context, name string, p *peer) {
	answer, err := ask(ctx, r.cluster, name)
	r.mu.Lock()
	defer r.mu.Unlock()
	p.asked, p.silent = false, err != nil
	if err == nil {
		p.report, p.at = answer, time.Now()
		for _, t := range r.limited {
			r.divide(t)
		}
	}
}

// askAll returns the other nodes' present use of some tenants. For a node that does not answer it has the last report.
func (r *Registry) askAll(keys ...Key) []report {
	r.mu.Lock()
	c, reports, silent := r.cluster, map[string]report{}, map[string]bool{}
	for name, p := range r.peers {
		reports[name], silent[name] = p.report, p.silent
	}
	r.mu.Unlock()
	if c == nil {
		return nil
	}
	names := slices.DeleteFunc(c.Peers(), func(name string) bool { return silent[name] })
	all := make([]report, len(names))
	var calls sync.WaitGroup
	for i, name := range names {
		all[i] = reports[name]
		delete(reports, name)
		calls.Go(func() { // ends with the call
			if answer, err := ask(context.Background(), c, name, keys...); err == nil {
				all[i] = answer
			}
		})
	}
	calls.Wait()
	for _, last := range reports {
		all = append(all, last)
	}
	return all
}
