package broker

import (
	"cmp"

	"github.com/warrenmq/warren/mirror"
)

// A Cluster keeps the log of changes of definitions, and replicates the log to the other nodes, if there are any (see
// Standalone). internal/cluster/consensus implements Cluster.
//
// The node that receives a request checks everything that only it knows (permissions, the connection, its settings) and
// proposes the change. Every node then applies the change, in the order of the log. A restart replays the log.
type Cluster interface {
	// Propose applies encoded changes on all nodes, with no other changes between them. It returns when this node has
	// applied the changes, and no client can reach a node that has not applied them. Propose stops at the first change
	// that fails. results belong to the changes before the failed one. err is that failure, or the reason why nothing
	// was committed.
	Propose(ops ...[]byte) (results []any, err error)
	// Self returns this node's number, 0 while it has none.
	Self() mirror.NodeID
	// Ready returns nil if Propose can be expected to work. An *amqp.Error goes to clients at once; after any other
	// error clients wait a while for a quorum. In a cluster nil also means that the node has a lease: see KnowsRoutes.
	Ready() error
}

// A change is one step from one version of the definitions to the next. Its effect must be the same on all nodes, so do
// may depend only on the change and on replicated state: not on the clock, random numbers, settings, connections or the
// contents of queues. The results of a change are those of its fields that the method code does not encode.
type change interface {
	code(*codec)
	do(*Broker, changeEnv) error
}

// A changeEnv is the environment in which a change is executed.
type changeEnv struct {
	by        Owner            // source of the change; a remoteOwner if the client is not connected to this node
	node      mirror.NodeID    // node of that client
	placement mirror.Placement // nil for the changes of a single node
	proposal  *proposal        // nil unless a caller in this process waits for the change

	uploaded map[uint64]mirror.NodeID // the nodes that have the logs of new queues; nil except in a restore

	unlogged bool // the change is about an unlogged queue, and does not come from the log
	budgeted bool // the change is refused if the patterns of policies take too many steps; false for earlier versions
}

// A proposal is a list of changes for whose results a goroutine of this process waits.
type proposal struct {
	by      Owner
	durable bool   // see changeEnv.markDurable
	next    uint64 // logState.next after the changes; guarded by logState.mu
}

// markDurable records that the change has a durable effect, in case that was not foreseen.
func (env changeEnv) markDurable() {
	if env.proposal != nil {
		env.proposal.durable = true
	}
}

// remoteOwner is the Owner for a client of another node, or of this node's former process. A remoteOwner equals no
// connection. Its changes cause no events and are not counted on this node, because the client's node does both.
type remoteOwner struct {
	node mirror.NodeID
	name string // the connection's, where it matters
}

// isRemote reports whether another node publishes the events for o's changes.
func isRemote(o Owner) bool {
	_, ok := o.(remoteOwner)
	return ok
}

// sideEffectOwner returns the source for the side effects of a change by o: the broker, or o if it is remote.
func sideEffectOwner(o Owner) Owner {
	if isRemote(o) {
		return o
	}
	return nil
}

// propose executes o for the source by, on all nodes if there are others, and returns o with its results.
func propose[O change](b *Broker, o O, by Owner) (O, error) {
	done, err := b.proposeAll(by, o)
	if err != nil {
		return o, err
	}
	return done[0].(O), nil
}

// proposeAll proposes changes and waits for their results. The cluster applies the changes up to the first change that
// fails.
func (b *Broker) proposeAll(by Owner, list ...change) (done []any, err error) {
	for len(done) < len(list) && err == nil {
		var some []any
		rest := list[len(done):]
		n, unlogged := b.firstRun(rest)
		some, err = b.proposeRun(by, rest[:n], unlogged)
		done = append(done, some...)
	}
	return done, err
}

// proposeRun is proposeAll for changes that are all logged, or all unlogged.
func (b *Broker) proposeRun(by Owner, list []change, unlogged bool) (done []any, err error) {
	s, r := b.logState, &proposal{by: by}
	s.mu.Lock()
	s.token++
	token := s.token
	s.waiting[token] = r
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.waiting, token)
	}()
	ops := make([][]byte, len(list))
	var unfit error
	for i, o := range list {
		ops[i] = encode(o, token)
		unfit = b.checkProposal(o, ops[i])
		if unfit != nil {
			list, ops = list[:i], ops[:i]
			break
		}
	}
	if !unlogged {
		fit, reserved, refusal := b.reserve(list)
		defer b.release(reserved)
		list, ops, unfit = fit, ops[:len(fit)], cmp.Or(refusal, unfit)
	}
	switch {
	case len(list) == 0:
	case unlogged:
		done, err = b.proposeUnlogged(by, list)
		if err != nil {
			err = changeError{err}
		}
	case b.standalone != nil:
		done, err = b.proposeStandalone(r, list, ops)
	default:
		done, err = b.proposeInCluster(list[0], ops)
		if _, committed := err.(changeError); committed || err == nil {
			s.mu.Lock()
			s.knownBelow = max(s.knownBelow, r.next)
			s.mu.Unlock()
		}
	}
	for _, o := range list[:len(done)] {
		b.warnOfIgnored(o)
	}
	return done, cmp.Or(asError(err), unfit)
}

// asError converts an error of Cluster.Propose into an error for the client. The error of a change is passed on as it
// is.
func asError(err error) error {
	if r, ok := err.(changeError); ok {
		return r.error
	}
	return clientError(err)
}

// changeError is the error of a change, as opposed to one of the cluster.
type changeError struct{ error }

// find returns a vhost, nil if there is none of that name.
func (b *Broker) find(vhost string) *VHost {
	v, _ := b.VHost(vhost)
	return v
}
