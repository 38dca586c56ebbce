package member

import (
	"bytes"
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/node/directory"
	"github.com/warrenmq/warren/mirror"
)

// endpointsRetry is the interval of the requests to a node that gives no answer.
const endpointsRetry = 5 * time.Second

// An endpointTable has the stream endpoints of the linked nodes. The table long-polls each node: the node answers when
// its endpoints differ from those in the request. Gossip would take up to seconds to spread a change.
type endpointTable struct {
	tasks sync.WaitGroup

	mu      sync.RWMutex  // guards the fields below
	own     []byte        // this node's endpoints as JSON; nil until the node listens
	changed chan struct{} // closed and replaced when own changes
	others  map[cluster.ID]*followed
}

// followed has another node's endpoints, for the duration of one link.
type followed struct {
	endpoints *directory.Endpoints // immutable; nil until the first answer
	stop      context.CancelFunc
}

func newEndpointTable() *endpointTable {
	return &endpointTable{changed: make(chan struct{}), others: map[cluster.ID]*followed{}}
}

// publish replaces this node's endpoints.
func (s *endpointTable) publish(own directory.Endpoints) {
	text, _ := json.Marshal(own) // cannot fail for this type
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.own, s.changed = text, make(chan struct{})
}

// answer returns this node's endpoints as soon as they differ from known.
func (s *endpointTable) answer(ctx context.Context, known []byte) ([]byte, error) {
	for {
		s.mu.RLock()
		own, changed := s.own, s.changed
		s.mu.RUnlock()
		if !bytes.Equal(own, known) {
			return own, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// follow keeps the endpoints of a node up to date, until forget.
func (s *endpointTable) follow(net *cluster.Net, id cluster.ID) {
	ctx, stop := context.WithCancel(context.Background())
	f := &followed{stop: stop}
	s.mu.Lock()
	s.others[id] = f
	s.mu.Unlock()
	s.tasks.Go(func() { // ends with the link
		for known := []byte(nil); ctx.Err() == nil; {
			next := new(directory.Endpoints)
			text, err := net.Call(ctx, id, append([]byte{callEndpoints}, known...))
			if err != nil || json.Unmarshal(text, next) != nil {
				pulse.Sleep(ctx.Done(), endpointsRetry)
				continue
			}
			s.mu.Lock()
			f.endpoints, known = next, text
			s.mu.Unlock()
		}
	})
}

// forget drops the endpoints of a node whose link has ended.
func (s *endpointTable) forget(id cluster.ID) {
	s.mu.Lock()
	f := s.others[id]
	delete(s.others, id)
	s.mu.Unlock()
	f.stop()
}

// of returns another node's endpoints, or nil if they are not known.
func (s *endpointTable) of(id cluster.ID) *directory.Endpoints {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if f := s.others[id]; f != nil {
		return f.endpoints
	}
	return nil
}

// PublishEndpoints implements directory.Cluster, like the next three.
func (m *Member) PublishEndpoints(own directory.Endpoints) { m.endpoints.publish(own) }

func (m *Member) EndpointsOf(n mirror.NodeID) *directory.Endpoints {
	return m.endpoints.of(m.nodes.id(n))
}

func (m *Member) Up(n mirror.NodeID) bool { return m.Group.Up(n) }

func (m *Member) Decision(q mirror.GroupID) *mirror.Decision { return m.Group.Decision(q) }
