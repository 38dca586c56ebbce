// Package clientid gives each client id to one connection of a vhost, in the whole cluster. Each node knows only the
// ids of its own connections, and a new connection asks all other nodes to end their connection with its id. So a
// CONNECT writes nothing to the log.
//
// A claim is pending until all nodes have answered. Any claim ends an established claim, so clocks do not matter for an
// ordinary takeover. Of two pending claims the one with the later timestamp wins, and waits until the loser is
// released. A loser is released only after its own requests are answered, so no request of a loser can reach the winner
// after the winner is established. A claim never waits for a pending claim with a later timestamp, so claims cannot
// deadlock.
//
// A node that does not answer is asked again when it can be reached. Then only the timestamps decide.
package clientid

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/fields"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/mirror"
)

// takeoverTimeout is how long a new connection waits for the end of the connections that have its client id.
const takeoverTimeout = 4 * time.Second

// ErrTakenOver is the client's error if a simultaneous connection with the same client id has won.
var ErrTakenOver = amqp.Errorf(amqp.ResourceLocked, "another connection has taken over the client id")

// A Holder is a connection that has a client id.
type Holder interface {
	// Evict ends the connection, because another connection has taken over the id. It is called at most once, by any
	// goroutine, and must not block. The connection must call Claim.Release soon, whatever its client does.
	Evict()
	// Client returns the connection, for operators.
	Client() connection.Client
}

// Peers are the other nodes of a cluster.
type Peers interface {
	// OtherNodes returns the other members of the cluster, running or not.
	OtherNodes() []mirror.NodeID
	// IsLinked reports whether this node has a link with n.
	IsLinked(n mirror.NodeID) bool
	// AskTakeover returns the result of AnswerTakeover on n. It fails at once if there is no link with n.
	AskTakeover(ctx context.Context, n mirror.NodeID, request []byte) ([]byte, error)
}

// Client returns this node's connection with a client id; nil if there is none.
func (all *Registry) Client(vhost, id string) connection.Client {
	all.mu.Lock()
	defer all.mu.Unlock()
	if claim := all.claims[key{vhost, id}]; claim != nil {
		return claim.holder.Client()
	}
	return nil
}

type key struct{ vhost, id string }

// A Claim is a connection's hold on its client id.
type Claim struct {
	// immutable
	all *Registry
	key
	holder    Holder
	timestamp int64 // steady time in nanoseconds; unique on this node

	// guarded by Registry.mu
	released             chan struct{} // nil until another claim waits; closed by Release
	pending, lost, ended bool
}

// ID returns the client id.
func (c *Claim) ID() string { return c.id }

// A Registry has the claims of a node's connections. Set its exported fields before the first use.
type Registry struct {
	Peers Peers // nil: no other nodes
	Self  func() mirror.NodeID
	// RetryLater calls f in the background until f returns nil.
	RetryLater func(f func() error)

	mu        sync.Mutex // guards the fields below, and the claims
	claims    map[key]*Claim
	timestamp int64                   // of the latest claim
	missed    map[mirror.NodeID]int64 // the timestamp of the earliest claim that a node has not answered

	asking map[mirror.NodeID]chan struct{} // has a value for each unanswered request to a node
}

// askingMax limits the unanswered requests to one node. A link takes only 4096 calls at a time, and leases and
// proposals need some of them.
const askingMax = 1024

// turns returns the semaphore for the requests to a node.
func (all *Registry) turns(n mirror.NodeID) chan struct{} {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.asking == nil {
		all.asking = map[mirror.NodeID]chan struct{}{}
	}
	if all.asking[n] == nil {
		all.asking[n] = make(chan struct{}, askingMax)
	}
	return all.asking[n]
}

// Claim gives a client id to a new connection. It ends the connection that has the id on any node, and waits
// for that connection's Release, at most for 4 seconds. It does not wait for a node that is known to be unreachable.
// The only error is ErrTakenOver, and then there is no claim to release.
func (all *Registry) Claim(vhost, id string, holder Holder) (*Claim, error) {
	c := &Claim{all: all, key: key{vhost, id}, holder: holder, pending: true}
	all.mu.Lock()
	all.timestamp = max(all.timestamp+1, clock.Now().UnixNano())
	c.timestamp = all.timestamp
	released := all.claims[c.key].lose()
	container.Put(&all.claims, c.key, c)
	all.mu.Unlock()

	refused := false
	if released != nil || all.Peers != nil {
		ctx, cancel := context.WithTimeout(context.Background(), takeoverTimeout)
		refused = c.askAll(ctx)
		awaitRelease(ctx, released)
		cancel()
	}

	all.mu.Lock()
	lost := c.lost || refused
	c.pending, c.lost = false, lost
	all.mu.Unlock()
	if lost {
		c.Release()
		return nil, ErrTakenOver
	}
	return c, nil
}

// lose takes the id from c, and returns a channel that is closed when c is released. If c is nil, so is the channel.
// The caller holds Registry.mu.
func (c *Claim) lose() <-chan struct{} {
	if c == nil {
		return nil
	}
	if !c.lost && !c.pending {
		c.holder.Evict()
	}
	c.lost = true
	if c.released == nil {
		c.released = make(chan struct{})
	}
	return c.released
}

func awaitRelease(ctx context.Context, released <-chan struct{}) {
	if released != nil {
		select {
		case <-released:
		case <-ctx.Done():
		}
	}
}

// Release gives up the client id, and lets the connection that is taking over continue. Any goroutine may call it, more
// than once. c may be nil. lost reports whether another connection has claimed the id.
func (c *Claim) Release() (lost bool) {
	if c == nil {
		return false
	}
	all := c.all
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.claims[c.key] == c {
		delete(all.claims, c.key)
	}
	if c.released != nil && !c.ended {
		close(c.released)
	}
	c.ended = true
	return c.lost
}

// A takeoverRequest tells a node of a claim on another node.
type takeoverRequest struct {
	key
	timestamp, node uint64
	late            bool // the claim is established
}

func (r *takeoverRequest) code(c *fields.Codec) {
	c.Strings(&r.vhost, &r.id)
	c.Number(&r.timestamp)
	c.Number(&r.node)
	c.Flags(&r.late)
}

// takeoverRefused is the answer if the node has a later claim. Otherwise the answer is empty.
var takeoverRefused = []byte{1}

// ask sends c to a node. refused means that the node has a later claim.
func (c *Claim) ask(ctx context.Context, n mirror.NodeID, late bool) (refused bool, err error) {
	all := c.all
	turns := all.turns(n)
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	var request fields.Codec
	(&takeoverRequest{c.key, uint64(c.timestamp), uint64(all.Self()), late}).code(&request)
	answer, err := all.Peers.AskTakeover(ctx, n, request.Out)
	return len(answer) > 0, err
}

// askAll sends c to all other nodes at once, and reports whether a node has a later claim.
func (c *Claim) askAll(ctx context.Context) bool {
	all := c.all
	if all.Peers == nil {
		return false
	}
	nodes := all.Peers.OtherNodes()
	refusals := make([]bool, len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		ask := func() {
			var err error
			refusals[i], err = c.ask(ctx, n, false)
			if err != nil {
				all.askLater(n, c.timestamp)
			}
		}
		if i < len(nodes)-1 {
			asking.Go(ask) // ends with the answer, or with ctx
		} else {
			ask()
		}
	}
	asking.Wait()
	return slices.Contains(refusals, true)
}

// askLater records that a node has missed the claim with a timestamp.
func (all *Registry) askLater(n mirror.NodeID, timestamp int64) {
	all.mu.Lock()
	since, scheduled := all.missed[n]
	container.Put(&all.missed, n, min(cmp.Or(since, timestamp), timestamp))
	all.mu.Unlock()
	if !scheduled {
		all.RetryLater(func() error { return all.repeatClaims(n) })
	}
}

var errNotLinked = errors.New("no link with the node")

// repeatClaims sends a node the claims that it may have missed. A node that was cut off may still have earlier
// connections with these ids. The error means that nothing was tried.
func (all *Registry) repeatClaims(n mirror.NodeID) error {
	member := slices.Contains(all.Peers.OtherNodes(), n)
	if member && !all.Peers.IsLinked(n) {
		return errNotLinked
	}
	var claims []*Claim
	all.mu.Lock()
	since := all.missed[n]
	delete(all.missed, n)
	for _, c := range all.claims {
		if member && c.timestamp >= since && !c.lost {
			claims = append(claims, c)
		}
	}
	all.mu.Unlock()
	slices.SortFunc(claims, func(x, y *Claim) int { return cmp.Compare(x.timestamp, y.timestamp) })
	for _, c := range claims {
		ctx, cancel := context.WithTimeout(context.Background(), takeoverTimeout)
		refused, err := c.ask(ctx, n, true)
		cancel()
		if err != nil {
			all.askLater(n, c.timestamp)
			break
		}
		if refused {
			all.mu.Lock()
			c.lose()
			all.mu.Unlock()
		}
	}
	return nil
}

// AnswerTakeover answers another node's Peers.AskTakeover. It waits for the end of this node's connection with the
// client id, or for the end of ctx.
func (all *Registry) AnswerTakeover(ctx context.Context, request []byte) ([]byte, error) {
	var r takeoverRequest
	in := fields.Decoder(request)
	r.code(&in)
	if !in.Complete() {
		return nil, errors.New("malformed takeover request")
	}
	self := uint64(all.Self())
	all.mu.Lock()
	c := all.claims[r.key]
	if c != nil && (c.pending || r.late) &&
		cmp.Or(cmp.Compare(uint64(c.timestamp), r.timestamp), cmp.Compare(self, r.node)) > 0 {
		all.mu.Unlock()
		return takeoverRefused, nil
	}
	released := c.lose()
	all.mu.Unlock()
	if !r.late {
		ctx, cancel := context.WithTimeout(ctx, takeoverTimeout)
		defer cancel()
		awaitRelease(ctx, released)
	}
	return nil, nil
}
