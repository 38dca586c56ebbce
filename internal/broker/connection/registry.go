package connection

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// A Registry has the connections that have opened a vhost. The zero value is empty.
type Registry struct {
	Disconnects Disconnects

	mu   sync.Mutex // guards the fields below
	open map[Client]*stats.Member
	of   map[string]int // connections by user
}

// Add adds c, unless there are most connections already, or check fails. check is called with the registry locked. The
// error is for the client.
func (r *Registry) Add(c Client, m *stats.Member, most int, check func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.open) >= most {
		return amqp.LimitErrorf(amqp.NotAllowed, "connection refused: node connection limit (%d) is reached", most)
	}
	if err := check(); err != nil {
		return err
	}
	if r.open == nil {
		r.open, r.of = make(map[Client]*stats.Member), make(map[string]int)
	}
	r.open[c] = m
	r.of[c.User()]++
	return nil
}

// Remove removes c, and returns its member; nil if c is not in r.
func (r *Registry) Remove(c Client) *stats.Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.open[c]
	if m == nil {
		return nil
	}
	delete(r.open, c)
	r.of[c.User()]--
	if r.of[c.User()] == 0 {
		delete(r.of, c.User())
	}
	return m
}

// HasUser reports whether a user has a connection.
func (r *Registry) HasUser(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.of[name] > 0
}

// Unsorted returns all connections.
func (r *Registry) Unsorted() []Client {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(make([]Client, 0, len(r.open)), maps.Keys(r.open))
}

// All returns all connections, sorted by name.
func (r *Registry) All() []Client {
	all := r.Unsorted()
	slices.SortFunc(all, func(x, y Client) int { return cmp.Compare(x.Name(), y.Name()) })
	return all
}

// Close closes the connections for which f returns true, with the given reason.
func (r *Registry) Close(reason string, f func(Client) bool) {
	for _, c := range r.All() {
		if f(c) {
			c.Close(reason)
		}
	}
}

// Named returns the connection called name.
func (r *Registry) Named(name string) (Client, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.open {
		if c.Name() == name {
			return c, true
		}
	}
	return nil, false
}
