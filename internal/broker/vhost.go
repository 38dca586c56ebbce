package broker

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/history"
	"github.com/warrenmq/warren/internal/broker/mismatch"
	"github.com/warrenmq/warren/internal/broker/tap"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/observability/lograte"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/queue"
)

// A VHost is a namespace for exchanges and queues. Only the goroutine that applies changes replaces its table and its
// configuration.
type VHost struct {
	Name   string
	broker *Broker

	table            observed[exchange.Table]
	config           observed[vhostConfig]
	history          *history.Messages
	allowances       admission.Allowances
	copies           admission.Copies
	letterCopies     atomic.Int64 // unanswered, of dead letters with several queues
	consumerTimeouts consumerTimeouts
	warnings         lograte.Limiter[string] // by text
	mismatchLines    lograte.Limiter[mismatchLine]
	Recorder         trace.Recorder // this node's records of traced messages
	Taps             tap.Set
	Totals           *totals.VHost
	summaries        summaries
	stored           atomic.Int64 // sum of Queue.stored

	proposing   chan struct{} // full while a change of policies is checked and proposed; only such changes wait for it
	pinning     sync.Mutex    // see pinExchange
	options     queue.OwnerOptions
	shortages   lograte.Limiter[shortageKey]
	definitions *budget.Account // see Broker.Budgets
	Links       budget.Links    // for the messages that links hold, if the source or the link is in the vhost

	transactionMemory *budget.Account    // see system.TransactionLimits
	RetainedMemory    *budget.Account    // for retained messages
	opening           singleflight.Group // system queues, which thousands of clients may need at once
	hasFollowers      atomic.Bool        // it has had a subscription to a super stream
	following         atomic.Bool        // followSuperStreams is about to look at them
	attachments

	undelivered undelivered // of queues and exchanges that are deleted

	// Owned by the goroutine that applies changes:
	appliedConfig *vhostConfig // the version that the queues use
	ids           []uint32     // numbers of deleted queues, for reuse
	maxID         uint32
}

func newVHost(b *Broker, about vhostRecord) *VHost {
	v := &VHost{Name: about.Name, broker: b, Totals: b.Totals.NewVHost()}
	v.proposing = make(chan struct{}, 1)
	v.options = queue.OwnerOptions{
		CheckDelivered: v.checkDelivered, SelectorStepLimit: v.SelectorStepLimit, Reused: v.reused,
		AllowsSections: v.allowsSections, CopiesWait: v.copiesWait,
	}
	v.copies.LowOnDisk, v.copies.Storage = b.Alarms.MayBeLowOnDisk, v.storage
	v.openAccounts()
	v.table.notify, v.config.notify = b.opt.Changed, b.opt.Changed
	v.table.Store(exchange.NewTable(v.Name))
	v.config.Store(newVHostConfig(about))
	return v
}

// An observed pointer calls notify after each Store.
type observed[T any] struct {
	atomic.Pointer[T]
	notify func()
}

// Store stores the pointer, and calls notify.
func (p *observed[T]) Store(to *T) {
	p.Pointer.Store(to)
	p.notify()
}

// Broker returns the broker that has v.
func (v *VHost) Broker() *Broker { return v.broker }

// Attached returns the only value of the type T that a Broker or a VHost has on this node, for a package above this
// one. The value is zero at first.
func Attached[T any](to interface{ attached() *sync.Map }) *T {
	value, ok := to.attached().Load((*T)(nil))
	if !ok {
		value, _ = to.attached().LoadOrStore((*T)(nil), new(T))
	}
	return value.(*T)
}

type attachments struct{ byType sync.Map }

func (a *attachments) attached() *sync.Map { return &a.byType }

// Table returns the current version of the vhost's exchanges, bindings and queues.
func (v *VHost) Table() *exchange.Table { return v.table.Load() }

// An Owner identifies the connection that owns an exclusive queue. It may be any comparable value that is unique to the
// connection.
type Owner any

// A Queue is a queue of a vhost.
type Queue struct {
	*queue.Queue
	system *SystemQueue // set for the system queue of an exchange
	owner  Owner        // set for an exclusive queue

	unlogged     *unlogged     // set for an exclusive queue, unless it is from an earlier cluster version
	partitioning *partitioning // set for a partitioned queue and its partitions

	target exchange.Queue // its first entry in the table: see entry
	vhost  *VHost
	number uint64
	used   atomic.Bool // see QueueSpec
	policy atomic.Pointer[Effective]
	stats  atomic.Pointer[stats.Member] // nil until there is something to count

	revision   atomic.Pointer[revision]   // nil unless the queue has a Past
	conversion atomic.Pointer[conversion] // nil unless the queue is becoming a stream
	successor  atomic.Pointer[successor]  // nil unless the queue has become a stream

	subscriptions atomic.Pointer[[]*Queue]      // of a stream
	undelivered   atomic.Pointer[undelivered]   // nil until one of its dead letters or delayed messages has failed
	mismatches    atomic.Pointer[mismatch.List] // nil until a declaration has differed from the queue
	removal       atomic.Pointer[removal]       // nil unless a client waits for it

	directsConversion atomic.Bool // a client of this node is converting the queue
	// filling marks the stream of an unfinished conversion. Such a stream is synced whatever its policy says, because
	// the commit deletes messages that may have been synced long ago.
	filling atomic.Bool

	stored       atomic.Int64 // bytes that count for max-bytes on this node, see countStored
	Publishers   atomic.Int32 // of the stream protocol, on this node
	letterFailed atomic.Bool  // the queue could not store the last dead letter or delayed message
}

// QueueOf returns the queue behind an entry of a vhost's routing table.
func QueueOf(entry *exchange.Queue) *Queue { return entry.Value.(*Queue) }

// listed returns the Queue of q while q is in the vhost's table, or is a partition of a queue there; else nil.
func (v *VHost) listed(q *queue.Queue) *Queue {
	name := q.Config().Name // first, because a rename changes the table before the declaration
	t := v.Table()
	if entry, ok := t.Queue(name); ok {
		if part := QueueOf(entry).partWith(q); part != nil {
			return part
		}
	}
	for entry := range t.Renamed() {
		if !slices.Contains(entry.Names.Former, name) { // a start may be opening the engines of other queues
			continue
		}
		if part := QueueOf(entry).partWith(q); part != nil {
			return part
		}
	}
	return nil
}

// partWith returns the one of the Parts of q that has the given queue; nil if none has.
func (q *Queue) partWith(inner *queue.Queue) *Queue {
	for part := range q.Parts {
		if part.Queue == inner {
			return part
		}
	}
	return nil
}

// Has reports whether q is in the table of v, and v is not deleted.
func (v *VHost) Has(q *Queue) bool { return v.listed(q.Queue) != nil && v.broker.find(v.Name) == v }

// Name returns the name of q. In a pass over many queues it is cheaper than Config, which lies elsewhere in memory.
func (q *Queue) Name() string { return q.entry().Name }

// VHost returns the vhost of q.
func (q *Queue) VHost() *VHost { return q.vhost }

// IsStream reports whether q is a stream. Streams can be browsed and copied from on any node.
func (q *Queue) IsStream() bool { return q.Config().Type == queue.Stream }

// Connection returns the name of the connection that owns an exclusive queue, on any node, and the client's address.
// For other queues the name is "".
func (q *Queue) Connection() (name, host string, port int) {
	switch o := q.owner.(type) {
	case connection.Client:
		about := o.Connection()
		return about.Name, about.PeerHost, about.PeerPort
	case remoteOwner:
		peer, _, _ := strings.Cut(o.name, " -> ")
		host, digits, _ := net.SplitHostPort(peer)
		port, _ = strconv.Atoi(digits)
		return o.name, host, port
	}
	return "", "", 0
}

// Number returns the permanent number of the queue. The number is never reused, even if a queue with the same name is
// declared later. In a cluster the number is the same on all nodes. Only a restarted single node may reuse the numbers
// of transient queues. For a partitioned queue Number returns the number of the first partition.
func (q *Queue) Number() uint64 {
	if q.IsPartitioned() {
		return q.Partitions()[0].number
	}
	return q.number
}

// replace publishes the next table, and deletes the data of the exchanges in gone, which are no longer in it.
func (v *VHost) replace(env changeEnv, next *exchange.Table, gone []string) {
	old := v.Table()
	v.setTable(next)
	v.history.Forget(gone)
	v.Totals.Forget(gone)
	v.removeSystemQueues(old, gone)
	for _, name := range gone {
		x, ok := old.Exchange(name)
		if ok && x.Durable {
			env.markDurable()
		}
		if ok && x.SystemQueue() != nil {
			env.unplace(systemQueueOf(x))
		}
	}
}

// errNoQueue returns the error for a queue that does not exist.
func (v *VHost) errNoQueue(name string) error {
	if real := v.Table().RealName(name); real != name {
		return amqp.Errorf(amqp.NotFound, "no queue '%s' in vhost '%s': it was renamed to '%s'", name, v.Name, real)
	}
	return amqp.Errorf(amqp.NotFound, "no queue '%s' in vhost '%s'", name, v.Name)
}

// Queue returns the queue called name, which may be an alias. The error is RESOURCE_LOCKED if the queue is exclusive to
// another connection than o.
func (v *VHost) Queue(name string, o Owner) (*Queue, error) {
	t, ok := v.Table().Resolve(name)
	if !ok {
		return nil, v.errNoQueue(name)
	}
	q := QueueOf(t)
	if q.owner != nil && q.owner != o {
		return nil, q.errLocked()
	}
	return q, nil
}

func (q *Queue) errLocked() error {
	return amqp.Errorf(amqp.ResourceLocked,
		"cannot obtain exclusive access to locked %s. It could be originally declared on "+
			"another connection or the exclusive property value does not match that of the original declaration.",
		q.Config())
}

// reserved returns an error for names that only the broker may use.
func reserved(kind, name string) error {
	if strings.HasPrefix(name, "amq.") {
		return amqp.Errorf(amqp.AccessRefused, "%s name '%s' contains reserved prefix 'amq.*'", kind, name)
	}
	return nil
}
