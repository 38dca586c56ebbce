package clientid

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/mirror"
)

// A takeoverNet is the Peers of a node. Requests and answers take a random time.
type takeoverNet struct {
	id               mirror.NodeID
	nodes            []*Registry
	unlinked, silent *atomic.Uint32 // a node, or 0
}

func (n takeoverNet) OtherNodes() []mirror.NodeID {
	return slices.DeleteFunc([]mirror.NodeID{1, 2, 3}, func(id mirror.NodeID) bool { return id == n.id })
}

func (n takeoverNet) IsLinked(to mirror.NodeID) bool {
	cut := mirror.NodeID(n.unlinked.Load())
	return cut != to && cut != n.id
}

func (n takeoverNet) AskTakeover(ctx context.Context, to mirror.NodeID, request []byte) ([]byte, error) {
	if !n.IsLinked(to) {
		return nil, errNotLinked
	}
	if mirror.NodeID(n.silent.Load()) == to {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	jitter()
	defer jitter()
	return n.nodes[to-1].AnswerTakeover(ctx, request)
}

func jitter() { time.Sleep(1 + rand.N(10*time.Millisecond)) }

// takeoverWorld returns the registries of three nodes.
func takeoverWorld(t *testing.T) (nodes []*Registry, net takeoverNet) {
	nodes = []*Registry{{}, {}, {}}
	net = takeoverNet{nodes: nodes, unlinked: new(atomic.Uint32), silent: new(atomic.Uint32)}
	for i, r := range nodes {
		net.id = mirror.NodeID(i + 1)
		r.Peers, r.Self = net, func() mirror.NodeID { return mirror.NodeID(i + 1) }
		r.RetryLater = func(f func() error) {
			go func() { // ends when f succeeds, or with the test
				for done := false; !done; done = f() == nil {
					select {
					case <-time.After(time.Second):
					case <-t.Context().Done():
						return
					}
				}
			}()
		}
	}
	return nodes, net
}

// A device is a connection that holds a client id until it is evicted, and then needs a moment to end.
type device struct {
	holds   atomic.Bool
	evicted chan struct{}
}

func (d *device) Client() connection.Client { return nil }

func (d *device) Evict() { close(d.evicted) }

func connectDevice(t *testing.T, r *Registry, id string) *device {
	d := &device{evicted: make(chan struct{})}
	claim, err := r.Claim("/", id, d)
	if err != nil {
		return d
	}
	d.holds.Store(true)
	go func() { // ends with the eviction, or with the test
		select {
		case <-d.evicted:
			jitter()
		case <-t.Context().Done():
		}
		d.holds.Store(false)
		claim.Release()
	}()
	return d
}

// Of simultaneous connections exactly one stays, two never hold the id at once, and none waits for the timeout.
func TestSimultaneousClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes, _ := takeoverWorld(t)
		other := connectDevice(t, nodes[0], "other")
		var mu sync.Mutex // guards all
		var all []*device
		holders := func() (n int) {
			all = slices.DeleteFunc(all, func(d *device) bool { return !d.holds.Load() })
			return len(all)
		}
		for round := range 500 {
			var connecting sync.WaitGroup
			begin := time.Now()
			for range 1 + round%5 {
				connecting.Go(func() {
					jitter()
					d := connectDevice(t, nodes[rand.N(len(nodes))], "id")
					mu.Lock()
					defer mu.Unlock()
					all = append(all, d)
					if n := holders(); n > 1 {
						t.Errorf("round %d: %d connections hold the id at once", round, n)
					}
				})
			}
			connecting.Wait()
			if time.Since(begin) >= takeoverTimeout {
				t.Fatalf("round %d: claims have waited for each other", round)
			}
			time.Sleep(time.Second)
			if n := holders(); n != 1 {
				t.Fatalf("round %d: %d connections stay", round, n)
			}
		}
		if !other.holds.Load() {
			t.Error("a connection with another id has ended")
		}
	})
}

// A node that cannot be asked does not lock a device out. When the node is back, the later connection stays.
func TestClaimWithoutANode(t *testing.T) {
	for name, tt := range map[string]struct {
		silent        bool
		first, second int // indexes of nodes; node 1 is the one that cannot be asked
		waits         time.Duration
	}{
		"no link":                     {false, 0, 1, time.Second},
		"no answer":                   {true, 0, 1, takeoverTimeout},
		"a claim on the cut-off node": {false, 1, 0, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				nodes, net := takeoverWorld(t)
				first := connectDevice(t, nodes[tt.first], "id")
				fault := net.unlinked
				if tt.silent {
					fault = net.silent
				}
				fault.Store(1)
				begin := time.Now()
				second := connectDevice(t, nodes[tt.second], "id")
				if waited := time.Since(begin); !second.holds.Load() || waited > tt.waits {
					t.Errorf("after %v the new connection holds the id: %v", waited, second.holds.Load())
				}
				time.Sleep(time.Minute)
				fault.Store(0)
				time.Sleep(time.Minute)
				if first.holds.Load() || !second.holds.Load() {
					t.Errorf("the first stays: %v, the second: %v", first.holds.Load(), second.holds.Load())
				}
			})
		})
	}
}
