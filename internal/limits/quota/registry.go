package quota

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// A Kind is a kind of tenant. The values are sent to other nodes.
type Kind uint8

// The kinds.
const (
	VHost Kind = iota
	User
	queue // its name is the queue's number, which a renaming does not change
)

// A Key identifies a tenant in the cluster.
type Key struct {
	Kind Kind   `json:"kind"`
	Name string `json:"name"`
}

// Limits are the limits of a tenant, by the names in package parameter. A negative limit means no limit.
type Limits = map[string]int64

// The indexes of rates. They are sent to other nodes.
const (
	publishRate = iota
	publishBytesRate
	deliverRate
	rates
)

var (
	rateNames   = [rates]string{parameter.MaxPublishRate, parameter.MaxPublishBytesRate, parameter.MaxDeliverRate}
	objectNames = [objects]string{parameter.MaxConnections, parameter.MaxChannels}
)

// limiters has nil for each rate without a limit.
type limiters [rates]*limiter

// A tenant is a vhost, user or queue that has limits, or clients on this node. The Registry's mutex guards its fields.
type tenant struct {
	key     Key
	refs    int // Accounts and QueueRates
	clients int // open uses of those
	counts  [objects]int64

	limits   Limits
	limiters limiters
	storage  *Storage
	stored   int64 // bytes on this node at the last measurement
}

// Options are the parameters of New. The Registry calls the functions only from Start on.
type Options struct {
	// Limits returns the limits of all vhosts and users that have any.
	Limits func() map[Key]Limits
	// Stored returns the bytes of each vhost in the queues that this node leads.
	Stored func(vhosts []string) []int64
}

// A Registry has the quotas of one node. Any goroutine may use a Registry.
type Registry struct {
	opt     Options
	wakeUp  chan struct{} // capacity 1
	changed atomic.Bool   // the limits have to be read again

	measuring sync.Mutex // guards the field below, and orders the measurements; locked before mu
	measureAt time.Time  // the earliest time for the next measurement

	mu       sync.Mutex // guards the fields below, and the tenants
	tenants  map[Key]*tenant
	limited  map[Key]*tenant        // the tenants with limits
	accounts map[[2]string]*Account // by vhost and user
	cluster  Cluster                // nil until Start, and on a single node
	peers    map[string]*peer
}

// New returns a Registry. It knows no limits before Start.
func New(opt Options) *Registry {
	r := &Registry{
		opt: opt, wakeUp: make(chan struct{}, 1), tenants: map[Key]*tenant{}, limited: map[Key]*tenant{},
		accounts: map[[2]string]*Account{}, peers: map[string]*peer{},
	}
	r.changed.Store(true)
	return r
}

// LimitsChanged makes the Registry read the limits again. It does not wait.
func (r *Registry) LimitsChanged() {
	r.changed.Store(true)
	r.wake()
}

// wake causes an early round.
func (r *Registry) wake() { pulse.Signal(r.wakeUp) }

const (
	period      = 250 * time.Millisecond // between two rounds, and two reports of a demand
	roundGapMin = 10 * time.Millisecond  // between two rounds, even if they are requested
)

// Start reads the limits, and starts a goroutine that keeps the shares and measurements up to date. c is nil on a
// single node. stop ends the goroutine, and waits for it.
func (r *Registry) Start(c Cluster) (stop func()) {
	r.mu.Lock()
	r.cluster = c
	r.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	active := r.round(ctx, &tasks)
	tasks.Go(func() { // ends with ctx
		for r.awaitRound(ctx, active) {
			active = r.round(ctx, &tasks)
		}
	})
	return func() {
		cancel()
		tasks.Wait()
	}
}

// awaitRound waits until the next round is due, and returns false if ctx ends first.
func (r *Registry) awaitRound(ctx context.Context, active bool) bool {
	var due <-chan time.Time
	if active {
		due = time.After(period)
		pulse.Sleep(ctx.Done(), roundGapMin)
	}
	select {
	case <-due:
	case <-r.wakeUp:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// round updates everything that this node knows, and begins to ask the other nodes. It reports whether any tenant has
// limits.
func (r *Registry) round(ctx context.Context, tasks *sync.WaitGroup) (active bool) {
	if r.changed.Swap(false) {
		r.replaceLimits(r.opt.Limits())
	}
	r.measure()
	r.mu.Lock()
	for _, t := range r.limited {
		if t.key.Kind == queue && t.refs == 0 && t.limiters[deliverRate].full() {
			r.setLimits(t, nil)
		}
		t.use() // ends the periods, even if no other node asks
		r.divide(t)
	}
	active = len(r.limited) > 0
	r.mu.Unlock()
	r.poll(ctx, tasks, active)
	return active
}

// replaceLimits sets the limits of all vhosts and users.
func (r *Registry) replaceLimits(all map[Key]Limits) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, t := range r.limited {
		if key.Kind != queue && all[key] == nil {
			r.setLimits(t, nil)
		}
	}
	for key, limits := range all {
		r.setLimits(r.tenant(key), limits)
	}
	for _, a := range r.accounts {
		a.update()
		a.dropIfUnused()
	}
}

// setLimits gives t a limiter for each rate, and a Storage for max-bytes. r.mu is held.
func (r *Registry) setLimits(t *tenant, limits Limits) {
	t.limits = limits
	limited := false
	for name := range limits {
		limited = limited || name != parameter.MaxQueues && t.has(name) // the definitions have the number of queues
	}
	for i, name := range rateNames {
		if limits[name] <= 0 {
			t.limiters[i] = nil
		} else if t.limiters[i] == nil {
			t.limiters[i] = newLimiter(limits[name])
		}
	}
	if !t.has(parameter.MaxBytes) {
		t.storage, t.stored = nil, 0
	} else if t.storage == nil {
		t.storage = &Storage{registry: r}
	}
	if limited {
		r.limited[t.key] = t
		r.divide(t)
	} else {
		delete(r.limited, t.key)
		r.dropIfUnused(t)
	}
}

// has reports whether t has a limit of that name.
func (t *tenant) has(name string) bool {
	most, ok := t.limits[name]
	return ok && most >= 0
}

// tenant returns a tenant, and creates it if necessary. r.mu is held.
func (r *Registry) tenant(key Key) *tenant {
	if r.tenants[key] == nil {
		r.tenants[key] = &tenant{key: key}
	}
	return r.tenants[key]
}

// retain returns a tenant, which stays until release. r.mu is held.
func (r *Registry) retain(key Key) *tenant {
	t := r.tenant(key)
	t.refs++
	return t
}

func (r *Registry) release(t *tenant) {
	t.refs--
	r.dropIfUnused(t)
}

func (r *Registry) dropIfUnused(t *tenant) {
	if t.refs == 0 && r.limited[t.key] == nil {
		delete(r.tenants, t.key)
	}
}

// divide computes this node's shares of t's rates, and whether t is full. r.mu is held.
func (r *Registry) divide(t *tenant) {
	for i, l := range t.limiters {
		if l == nil {
			continue
		}
		var demands []float64
		active := 0
		for _, p := range r.peers {
			other := p.report[t.key]
			demands = append(demands, other.Rates[i].Demand)
			// A demand must not make a node active. A bucket that grows has a demand until it is full again, so idle
			// nodes would resize each other's buckets without end, at the cost of the busy nodes.
			if other.Clients || other.Rates[i].Used > 0 {
				active++
			}
		}
		l.divide(t.limits[rateNames[i]], demands, active)
	}
	if t.storage != nil {
		stored := t.stored
		for _, p := range r.peers {
			stored += p.report[t.key].Stored
		}
		t.storage.set(t.limits[parameter.MaxBytes], stored)
	}
}

// Storage returns the Storage of a vhost; nil if the vhost has no max-bytes.
func (r *Registry) Storage(vhost string) *Storage {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.limited[Key{VHost, vhost}]; t != nil {
		return t.storage
	}
	return nil
}

// measureShare limits the measurements to one part in measureShare of a core.
const measureShare = 10

// measure finds the bytes that the vhosts with max-bytes have on this node, unless the last measurement is very recent.
func (r *Registry) measure() {
	r.measuring.Lock()
	defer r.measuring.Unlock()
	began := time.Now()
	if began.Before(r.measureAt) {
		return
	}
	var names []string
	r.mu.Lock()
	for key, t := range r.limited {
		if t.storage != nil {
			names = append(names, key.Name)
		}
	}
	r.mu.Unlock()
	if names == nil {
		return
	}
	stored := r.opt.Stored(names)
	r.measureAt = began.Add(measureShare * time.Since(began))
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, name := range names {
		if t := r.limited[Key{VHost, name}]; t != nil {
			t.stored = stored[i]
		}
	}
}

// Usage returns the cluster's use of each limit of a tenant, by the limit's name, except for max-queues. A rate is the
// average of the last two seconds. Usage does not wait: the numbers of other nodes, and the bytes, are from the last
// round.
func (r *Registry) Usage(key Key) map[string]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	usage := map[string]int64{}
	t := r.limited[key]
	if t == nil {
		return usage
	}
	sum := t.use()
	for _, p := range r.peers {
		sum.add(p.report[key])
	}
	set := func(name string, n int64) {
		if t.has(name) {
			usage[name] = n
		}
	}
	for i, name := range rateNames {
		set(name, int64(math.Round(sum.Rates[i].Used)))
	}
	for o, name := range objectNames {
		set(name, sum.Counts[o])
	}
	set(parameter.MaxBytes, sum.Stored)
	return usage
}

// NodeLimits limit the number of objects in all vhosts together; 0 means no limit, except for Connections. An import
// may exceed the limits for queues and exchanges, and so may clients that declare at the same moment.
type NodeLimits struct {
	VHosts, Queues, Exchanges int
	Connections               int // of clients, on this node; 0 allows none

}
