package quota

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

var shop = Key{VHost, "shop"}

// A network has the nodes of a test, which runs with the fake clock.
type network struct {
	*testing.T
	nodes  []*node
	limits atomic.Pointer[map[Key]Limits]
	calls  atomic.Int64
}

type node struct {
	*Registry
	net    *network
	name   string
	stored atomic.Int64
	hangs  atomic.Bool // it answers no call
}

// withNodes runs a test on nodes at which the vhost shop has the given limits.
func withNodes(t *testing.T, size int, limits Limits, test func(*network)) {
	synctest.Test(t, func(t *testing.T) {
		net := &network{T: t}
		net.limits.Store(&map[Key]Limits{shop: limits})
		for i := range size {
			n := &node{net: net, name: fmt.Sprint(i)}
			n.Registry = New(Options{
				Limits: func() map[Key]Limits { return *net.limits.Load() },
				Stored: func([]string) []int64 { return []int64{n.stored.Load()} },
			})
			net.nodes = append(net.nodes, n)
		}
		for _, n := range net.nodes {
			defer n.Start(n)()
			time.Sleep(period / 7) // the rounds of real nodes are not in step either
		}
		test(net)
	})
}

func (net *network) setLimits(all map[Key]Limits) {
	net.limits.Store(&all)
	for _, n := range net.nodes {
		n.LimitsChanged()
	}
	time.Sleep(2 * roundGapMin)
}

func (n *node) Peers() (names []string) {
	for _, other := range n.net.nodes {
		if other != n {
			names = append(names, other.name)
		}
	}
	return names
}

func (n *node) Call(ctx context.Context, peer string, request []byte) ([]byte, error) {
	n.net.calls.Add(1)
	to := n.net.nodes[slices.IndexFunc(n.net.nodes, func(other *node) bool { return other.name == peer })]
	if to.hangs.Load() {
		<-ctx.Done()
		return nil, errors.New("no answer")
	}
	return to.Answer(request)
}

// A publisher sends batch messages of 100 bytes at once on a node, and then sleeps.
type publisher struct {
	node, batch int
	sleep       time.Duration
}

// rates runs publishers, and returns the messages a second of each, after the first burst.
func (net *network) rates(list ...publisher) []float64 {
	const warmUp, seconds = 3 * time.Second, 10
	counts, stop := make([]atomic.Int64, len(list)), make(chan struct{})
	var all sync.WaitGroup
	for i, p := range list {
		all.Go(func() {
			a := net.nodes[p.node].Open("shop", "ann")
			defer a.Close()
			m := a.Quotas().PublishMeter()
			defer m.Release()
			for sent := 1; ; sent++ {
				for wait := m.Admit(1, 100); wait > 0; wait = m.Admit(1, 100) {
					if !pulse.Sleep(stop, Pause(wait)) {
						return
					}
				}
				counts[i].Add(1)
				if p.batch == 0 || sent%p.batch != 0 {
					continue
				}
				m.Release()
				select {
				case <-time.After(p.sleep):
				case <-stop:
					return
				}
			}
		})
	}
	time.Sleep(warmUp)
	for i := range counts {
		counts[i].Store(0)
	}
	time.Sleep(seconds * time.Second)
	rates := make([]float64, len(list))
	for i := range counts {
		rates[i] = float64(counts[i].Load()) / seconds
	}
	close(stop)
	all.Wait()
	return rates
}

func near(got, want, tolerance float64) bool { return math.Abs(got-want) <= tolerance*want }

func TestRateHoldsForTheCluster(t *testing.T) {
	messages := Limits{parameter.MaxPublishRate: 900}
	for _, tt := range []struct {
		name       string
		limits     Limits
		publishers []publisher
		want       []float64
	}{
		{"three nodes share", messages, []publisher{{node: 0}, {node: 1}, {node: 2}}, []float64{300, 300, 300}},
		{"clients of one node share", messages, []publisher{{}, {}}, []float64{450, 450}},
		{"a modest node is not slowed", messages,
			[]publisher{{node: 0}, {1, 1, 10 * time.Millisecond}}, []float64{800, 100}},
		{"bursts on one node cost the other node", messages,
			[]publisher{{node: 0}, {1, 300, time.Second}}, []float64{600, 300}},
		{"bytes", Limits{parameter.MaxPublishBytesRate: 20_000, parameter.MaxPublishRate: 900},
			[]publisher{{node: 0}, {node: 2}}, []float64{100, 100}},
		{"a rate below the number of nodes", Limits{parameter.MaxPublishRate: 2},
			[]publisher{{node: 0}, {node: 1}, {node: 2}}, []float64{0.67, 0.67, 0.67}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withNodes(t, 3, tt.limits, func(net *network) {
				got := net.rates(tt.publishers...)
				if !slices.EqualFunc(got, tt.want, func(got, want float64) bool { return near(got, want, 0.2) }) {
					t.Errorf("the rates are %v, want %v", got, tt.want)
				}
			})
		})
	}
}

func TestIdleNodesKeepNoShare(t *testing.T) {
	for _, rate := range []int64{1, 20, 900} {
		withNodes(t, 3, Limits{parameter.MaxPublishRate: rate}, func(net *network) {
			net.rates(publisher{node: 0}, publisher{node: 2}) // these nodes were busy once
			got := net.rates(publisher{node: 1})
			if !near(got[0], float64(rate), 0.02+0.1/float64(rate)) { // the count may be off by one message
				t.Errorf("the only busy node gets %v of %d", got[0], rate)
			}
			if wait := net.nodes[2].Open("shop", "ann").Quotas().PublishMeter().Admit(1, 0); wait > time.Second+1 {
				t.Errorf("at a rate of %d, a new client on an idle node waits %v", rate, wait)
			}
		})
	}
}

// A client that waits for one limiter must not collect the tokens of another limiter meanwhile.
func TestWaitingClientHoardsNothing(t *testing.T) {
	withNodes(t, 1, nil, func(net *network) {
		net.setLimits(map[Key]Limits{
			shop: {parameter.MaxPublishRate: 1000}, {User, "bob"}: {parameter.MaxPublishRate: 1},
		})
		m := net.nodes[0].Open("shop", "bob").Quotas().PublishMeter()
		for range 1000 {
			m.Admit(1, 0)
		}
		if net.nodes[0].Open("shop", "ann").Quotas().PublishMeter().Admit(900, 0) != 0 {
			t.Error("the vhost's tokens are gone")
		}
	})
}

// Clients that wait for their user's rate leave the vhost's tokens to other users.
func TestThrottledUserTakesNothingOfVHost(t *testing.T) {
	for name, waitOnce := range map[string]func(*Quotas) (wait time.Duration){
		parameter.MaxPublishBytesRate: func(q *Quotas) time.Duration { return q.PublishMeter().Admit(1, 3000) },
		parameter.MaxDeliverRate: func(q *Quotas) time.Duration {
			m := q.DeliverMeter(nil)
			for {
				if _, wait := m.Credit(64); wait > 0 {
					return wait
				}
				m.Spend(1, 0)
			}
		},
	} {
		withNodes(t, 1, nil, func(net *network) {
			net.setLimits(map[Key]Limits{shop: {name: 100}, {User, "bob"}: {name: 1}})
			for range 200 {
				if waitOnce(net.nodes[0].Open("shop", "bob").Quotas()) == 0 {
					t.Errorf("%s: the user does not wait", name)
				}
			}
			ann := net.nodes[0].Open("shop", "ann").Quotas()
			if wait := cmp.Or(ann.PublishMeter(), ann.DeliverMeter(nil)).Admit(99, 99); wait != 0 {
				t.Errorf("%s: another user waits %v", name, wait)
			}
		})
	}
}

// The overdraft of a client that hangs up is limited by the expected wait. So that wait covers all rates.
func TestWaitCoversLaterLimiters(t *testing.T) {
	withNodes(t, 1, nil, func(net *network) {
		net.setLimits(map[Key]Limits{
			shop: {parameter.MaxPublishRate: 1}, {User, "bob"}: {parameter.MaxPublishRate: 100},
		})
		if wait := net.nodes[0].Open("shop", "bob").Quotas().PublishMeter().Admit(200, 0); wait < 199*time.Second {
			t.Errorf("the wait is %v", wait)
		}
	})
}

func TestRaisedLimitEndsLongWait(t *testing.T) {
	withNodes(t, 1, Limits{parameter.MaxPublishBytesRate: 1}, func(net *network) {
		m := net.nodes[0].Open("shop", "ann").Quotas().PublishMeter()
		if wait := m.Admit(1, 1e6); wait < time.Hour {
			t.Errorf("the wait is %v", wait)
		}
		net.setLimits(map[Key]Limits{shop: {parameter.MaxPublishBytesRate: math.MaxInt64}})
		if wait := m.Admit(1, 1e6); wait != 0 {
			t.Errorf("with the new limit the wait is %v", wait)
		}
	})
}

func TestObjectsAreCountedOverAllNodes(t *testing.T) {
	withNodes(t, 3, Limits{parameter.MaxConnections: 5}, func(net *network) {
		count := func(node int, user string) [2]int64 {
			ofVHost, ofUser := net.nodes[node].Open("shop", user).Add(Connection, true)
			return [2]int64{ofVHost, ofUser}
		}
		got := [][2]int64{count(0, "ann"), count(1, "bob"), count(2, "ann")}
		time.Sleep(2 * period)
		net.nodes[1].hangs.Store(true)
		got = append(got, count(0, "eve")) // with the last report
		time.Sleep(reportTimeout + 2*period)
		began := time.Now()
		got = append(got, count(0, "eve"))
		if want := [][2]int64{{0, 0}, {1, 0}, {2, 1}, {3, 0}, {3, 1}}; !slices.Equal(got, want) {
			t.Errorf("the counts are %v, want %v", got, want)
		}
		if waited := time.Since(began); waited > 0 {
			t.Errorf("a connection has waited %v for a node that was known to be silent", waited)
		}
	})
}

func TestStorage(t *testing.T) {
	withNodes(t, 2, Limits{parameter.MaxBytes: 1000}, func(net *network) {
		s := net.nodes[0].Open("shop", "ann").Quotas().Storage()
		expect := func(after time.Duration, want bool, when string) {
			t.Helper()
			time.Sleep(after)
			if s.Full() != want {
				t.Errorf("%s: full is %v", when, !want)
			}
		}
		s.Add(5000)
		expect(2*roundGapMin, false, "messages were consumed at once")
		net.nodes[0].stored.Store(400)
		net.nodes[1].stored.Store(600)
		s.Add(1000)
		expect(2*roundGapMin, true, "the publishes have caused a measurement")
		net.nodes[1].stored.Store(599)
		expect(2*period, false, "a message was consumed on the other node")
	})
}

func TestReservationCountsOnAllNodes(t *testing.T) {
	withNodes(t, 2, Limits{parameter.MaxBytes: 1000}, func(net *network) {
		storage := func(node int) *Storage { return net.nodes[node].Open("shop", "ann").Quotas().Storage() }
		var r Reservation
		r.Grow(nil, 500) // before the limit was set
		if !r.Grow(storage(0), 100) || r.Grow(storage(0), 401) {
			t.Error("100 further bytes do not fit, or 401 do")
		}
		time.Sleep(2 * period)
		if s := storage(1); !s.Fits(400) || s.Fits(401) {
			t.Errorf("the other node has %d free bytes", s.free.Load())
		}
		r.Release()
		time.Sleep(2 * period)
		if !storage(1).Fits(1000) {
			t.Error("released bytes still count")
		}
	})
}

func TestUsage(t *testing.T) {
	limits := Limits{
		parameter.MaxPublishRate: 900, parameter.MaxBytes: 1000, parameter.MaxChannels: 9, parameter.MaxConnections: -1,
	}
	withNodes(t, 2, limits, func(net *network) {
		for _, n := range net.nodes {
			n.stored.Store(10)
			n.Open("shop", "ann").Add(Channel, false)
		}
		net.rates(publisher{0, 1, 10 * time.Millisecond}, publisher{1, 2, 10 * time.Millisecond})
		got := net.nodes[0].Usage(shop)
		if near(float64(got[parameter.MaxPublishRate]), 300, 0.05) {
			got[parameter.MaxPublishRate] = 300
		}
		want := Limits{parameter.MaxPublishRate: 300, parameter.MaxBytes: 20, parameter.MaxChannels: 2}
		if !maps.Equal(got, want) {
			t.Errorf("the usage is %v, want %v", got, want)
		}
	})
}

// When the last limit and the last client are gone, a node has no state and makes no calls.
func TestNothingIsLeft(t *testing.T) {
	withNodes(t, 2, Limits{parameter.MaxPublishRate: 1}, func(net *network) {
		n := net.nodes[0]
		a, q := n.Open("shop", "ann"), n.OpenQueue(7, 10)
		a.Quotas().DeliverMeter(q).Admit(20, 0)
		a.AddThrottled(time.Second)
		a.Close()
		q.Close()
		if got, want := n.Throttled(), []Throttled{{"shop", "ann", time.Second}}; !slices.Equal(got, want) {
			t.Errorf("the throttled times are %v, want %v", got, want)
		}
		net.setLimits(nil)
		time.Sleep(time.Minute)
		calls := net.calls.Load()
		time.Sleep(time.Minute)
		n.mu.Lock()
		defer n.mu.Unlock()
		if len(n.tenants)+len(n.limited)+len(n.accounts)+len(n.peers) > 0 || net.calls.Load() > calls {
			t.Errorf("left: %v, %v, %v, and %d calls", n.tenants, n.accounts, n.peers, net.calls.Load()-calls)
		}
	})
}

func BenchmarkAdmit(b *testing.B) {
	limits := Limits{parameter.MaxPublishRate: 1e12, parameter.MaxPublishBytesRate: 1e15}
	r := New(Options{Limits: func() map[Key]Limits { return map[Key]Limits{shop: limits} }})
	defer r.Start(nil)()
	m := r.Open("shop", "ann").Quotas().PublishMeter()
	for i := 0; b.Loop(); i++ {
		m.Admit(1, 100)
		if i%256 == 0 { // the end of a read
			m.Release()
		}
	}
}
