package quota

import (
	"cmp"
	"slices"
	"strconv"
	"sync/atomic"
	"time"
)

// An Account is shared by this node's clients of one user in one vhost. Any goroutine may use an Account.
type Account struct {
	registry    *Registry
	vhost, user *tenant
	quotas      atomic.Pointer[Quotas]
	throttled   atomic.Int64 // nanoseconds
	refs        int          // guarded by the Registry's mutex
}

// Quotas are the rates and the Storage that apply to an Account. They are immutable. A change of a limit's value keeps
// the Quotas; adding or removing a limit replaces them.
type Quotas struct {
	storage     *Storage
	vhost, user limiters
}

// Open returns the Account of a user in a vhost. The caller must Close the Account.
func (r *Registry) Open(vhost, user string) *Account {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := [2]string{vhost, user}
	a := r.accounts[id]
	if a == nil {
		a = &Account{registry: r, vhost: r.retain(Key{VHost, vhost}), user: r.retain(Key{User, user})}
		a.update()
		r.accounts[id] = a
	}
	a.refs++
	a.vhost.clients++
	a.user.clients++
	return a
}

// Close ends a use of the Account.
func (a *Account) Close() {
	a.registry.mu.Lock()
	defer a.registry.mu.Unlock()
	a.refs--
	a.vhost.clients--
	a.user.clients--
	a.dropIfUnused()
}

// dropIfUnused removes an Account without clients. Its throttled time keeps an Account for as long as it has quotas.
// The Registry's mutex is held.
func (a *Account) dropIfUnused() {
	if r := a.registry; a.refs == 0 && (a.throttled.Load() == 0 || a.Quotas() == nil) {
		delete(r.accounts, [2]string{a.vhost.key.Name, a.user.key.Name})
		r.release(a.vhost)
		r.release(a.user)
	}
}

// update replaces the Quotas, if they have changed. The Registry's mutex is held.
func (a *Account) update() {
	next := Quotas{a.vhost.storage, a.vhost.limiters, a.user.limiters}
	if now := a.Quotas(); next == (Quotas{}) {
		a.quotas.Store(nil)
	} else if now == nil || *now != next {
		a.quotas.Store(&next)
	}
}

// Quotas returns the present quotas; nil if there are none.
func (a *Account) Quotas() *Quotas { return a.quotas.Load() }

// Storage returns nil unless the vhost has max-bytes. q may be nil.
func (q *Quotas) Storage() *Storage {
	if q == nil {
		return nil
	}
	return q.storage
}

// PublishMeter returns a new Meter for a publisher; nil if no rate applies. q may be nil.
func (q *Quotas) PublishMeter() *Meter {
	if q == nil {
		return nil
	}
	m := new(Meter)
	for _, of := range []*limiters{&q.user, &q.vhost} {
		m.include(of[publishRate], inMessages)
		m.include(of[publishBytesRate], inBytes)
	}
	return m.orNil()
}

// DeliverMeter returns a new Meter for a consumer; nil if no rate applies. q and queue may be nil.
func (q *Quotas) DeliverMeter(queue *QueueRate) *Meter {
	m := new(Meter)
	if q != nil {
		m.include(q.user[deliverRate], inMessages)
	}
	if queue != nil {
		m.include(queue.limiter, inMessages)
	}
	if q != nil {
		m.include(q.vhost[deliverRate], inMessages)
	}
	return m.orNil()
}

// A QueueRate is one consumer's reference to the max-deliver-rate of a queue.
type QueueRate struct {
	registry *Registry
	tenant   *tenant
	limiter  *limiter
}

// OpenQueue returns the rate of the queue with the given number, and sets it to rate messages a second. The caller must
// Close the result.
func (r *Registry) OpenQueue(number uint64, rate int64) *QueueRate {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.retain(Key{queue, strconv.FormatUint(number, 10)})
	t.clients++
	if name := rateNames[deliverRate]; t.limits[name] != rate {
		r.setLimits(t, Limits{name: rate})
		r.wake()
	}
	return &QueueRate{r, t, t.limiters[deliverRate]}
}

// Close ends the reference. q may be nil.
func (q *QueueRate) Close() {
	if q == nil {
		return
	}
	q.registry.mu.Lock()
	defer q.registry.mu.Unlock()
	q.tenant.clients--
	q.registry.release(q.tenant)
}

// AddThrottled counts a time for which a client's publishes have waited for a rate.
func (a *Account) AddThrottled(d time.Duration) { a.throttled.Add(int64(d)) }

// Throttled is the time for which publishes of a user in a vhost have waited for a rate, summed over connections and
// requests.
type Throttled struct {
	VHost, User string
	Time        time.Duration
}

// Throttled returns the times on this node that are not zero, sorted by vhost and user. A time is forgotten when its
// user and vhost have neither a quota nor a common connection.
func (r *Registry) Throttled() (all []Throttled) {
	r.mu.Lock()
	for id, a := range r.accounts {
		if d := time.Duration(a.throttled.Load()); d > 0 {
			all = append(all, Throttled{id[0], id[1], d})
		}
	}
	r.mu.Unlock()
	slices.SortFunc(all, func(a, b Throttled) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.User, b.User))
	})
	return all
}

// An Object is a kind of thing that is counted over all nodes.
type Object uint8

// The objects. The values are sent to other nodes.
const (
	Connection Object = iota
	Channel
	objects
)

// Add counts a new object. It returns how many such objects the vhost and the user had before, on this node. If cluster
// is true the numbers cover all nodes, and Add waits for the other nodes' answers.
//
// The object is counted before the other nodes are asked. So of two nodes that admit objects at the same moment, at
// least one node sees the other's object. A caller that refuses the object calls Remove.
func (a *Account) Add(o Object, cluster bool) (ofVHost, ofUser int64) {
	r := a.registry
	r.mu.Lock()
	ofVHost, ofUser = a.vhost.counts[o], a.user.counts[o]
	a.vhost.counts[o]++
	a.user.counts[o]++
	r.mu.Unlock()
	if cluster {
		for _, other := range r.askAll(a.vhost.key, a.user.key) {
			ofVHost += other[a.vhost.key].Counts[o]
			ofUser += other[a.user.key].Counts[o]
		}
	}
	return ofVHost, ofUser
}

// Remove reverts n calls of Add.
func (a *Account) Remove(o Object, n int) {
	a.registry.mu.Lock()
	defer a.registry.mu.Unlock()
	a.vhost.counts[o] -= int64(n)
	a.user.counts[o] -= int64(n)
}
