package diagnosis

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/pattern"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// Options are the parameters of New. Any goroutine may call the functions.
type Options struct {
	Broker     *broker.Broker
	Node       string // this node's name
	Extensions []Extension

	Settings     func() *config.Config
	Cluster      func() rest.Cluster // returns nil on a standalone node
	HasQuorum    func() bool
	Draining     func() bool
	Suspended    func() bool              // an operator has closed the ports for clients
	StoredBytes  func(queue uint64) int64 // of the messages in this node's copy of a queue, by its number
	Links        func() []link.Status
	Certificates func() map[string][]*x509.Certificate // the chains in use, by the prefix of their settings
	// BackupFailure returns why and when the node's last backup has failed; "" if it has not.
	BackupFailure func() (reason string, at time.Time)
}

// A Checker examines one node. Any goroutine may call its methods.
type Checker struct {
	opt    Options
	latest atomic.Pointer[Report]
	asking atomic.Bool // a goroutine of pass.askQueues is running

	mu      sync.Mutex // held during a pass; guards the fields below
	records map[subject]record
	took    time.Duration // by the last pass
	cost    time.Duration // of the faster of the last two passes, since a busy machine may suspend any pass
	paidAt  time.Time     // end of the pauses that requests owe
}

// New returns a Checker that has not made a pass yet.
func New(opt Options) *Checker {
	c := &Checker{opt: opt}
	c.latest.Store(new(Report))
	return c
}

// The cost of a pass grows with the number of queues and connections. So a pass is followed by a multiple of its
// cost: passes take 0.5 % of one core in the background, and 5 % however many requests come.
const (
	backgroundPause    = 200
	backgroundPauseMax = 2 * time.Minute
	requestPause       = 20
	requestBurst       = 20 * time.Second // of pauses that requests may owe, so that a few get fresh answers at once
	intervalMax        = 10 * time.Second
	cheapPass          = 30 * time.Millisecond
)

// Run makes passes until stop is closed.
func (c *Checker) Run(stop <-chan struct{}) {
	for {
		c.mu.Lock()
		if clock.Since(c.Latest().at) >= min(backgroundPause*c.cost, backgroundPauseMax) {
			c.examine()
		}
		c.mu.Unlock()
		if !pulse.Sleep(stop, pulse.Until(c.Interval())) {
			return
		}
	}
}

// Interval returns the shortest time between two passes in the background.
func (c *Checker) Interval() time.Duration {
	return min(c.opt.Settings().Doctor.Threshold/3, intervalMax)
}

// Latest returns the result of the last pass, without waiting. Before the first pass the Report is empty.
func (c *Checker) Latest() *Report { return c.latest.Load() }

// HasQuorum returns the present result of Options.HasQuorum.
func (c *Checker) HasQuorum() bool { return c.opt.HasQuorum() }

// Certificates returns the present result of Options.Certificates. No chain is empty.
func (c *Checker) Certificates() map[string][]*x509.Certificate { return c.opt.Certificates() }

// current returns the result of a new pass, unless requests have caused too many passes lately. With cached
// it makes only a pass that is cheap.
func (c *Checker) current(cached bool) *Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	if owed := max(clock.Until(c.paidAt), 0); owed < requestBurst && (!cached || c.cost < cheapPass) {
		c.examine()
		c.paidAt = clock.Now().Add(owed + requestPause*c.cost)
	}
	return c.Latest()
}

// examine makes a pass. c.mu is held.
func (c *Checker) examine() {
	p := c.newPass()
	p.checkCluster()
	for _, v := range c.opt.Broker.VHosts() {
		p.checkQueues(v)
		p.checkExchanges(v)
		p.checkTopics(v)
		p.checkDelayedExchanges(v)
		p.checkTransactions(v)
		p.checkExtensions(v)
	}
	p.checkClients()
	p.checkDisconnects()
	p.checkBackup()
	p.checkAccessKeys()
	p.checkQuotas()
	p.checkLinks()
	p.checkNode()
	took := p.askQueues().Sub(p.now)
	c.cost, c.took = min(took, c.took), took
	p.result.at = clock.Now()
	c.records = p.next
	c.latest.Store(p.result)
}

// A pass is one examination of the node.
type pass struct {
	*Checker
	now       time.Time // by package clock
	previous  time.Time // of the pass before; for the first pass, now
	cfg       *config.Config
	threshold time.Duration
	cluster   rest.Cluster       // nil on a standalone node
	nodes     []rest.ClusterNode // set by checkCluster
	hasQuorum bool

	ignoredQueues, ignoredExchanges *pattern.Pattern // nil: none

	result    *Report
	next      map[subject]record
	recorded  map[scope]int // entries of next
	questions []question
	piling    []offlineSession // of the vhost that is being examined

	// for the findings about alarms
	resources            alarm.Resources
	mostMemory, mostDisk ranking
	blocked              []string       // descriptions of the blocked publishers
	connections          map[string]int // by user
}

func (c *Checker) newPass() *pass {
	cfg := c.opt.Settings()
	now := clock.Now()
	return &pass{
		Checker: c, now: now, previous: cmp.Or(c.Latest().at, now), cfg: cfg, threshold: cfg.Doctor.Threshold,
		cluster: c.opt.Cluster(), hasQuorum: c.opt.HasQuorum(), resources: c.opt.Broker.Alarms.Resources(),
		ignoredQueues:    optionalPattern(cfg.Doctor.IgnoredQueues),
		ignoredExchanges: optionalPattern(cfg.Doctor.IgnoredExchanges),
		result:           &Report{Counts: map[*Check]int{}, QueueStates: map[string]int{}, groups: map[scope]*group{}},
		next:             make(map[subject]record, len(c.records)),
		recorded:         map[scope]int{},
		connections:      map[string]int{},
	}
}

// optionalPattern compiles a setting, which package config has checked.
func optionalPattern(source string) *pattern.Pattern {
	if source == "" {
		return nil
	}
	return pattern.MustCompile(source)
}

func (p *pass) ignoresQueue(name string) bool {
	return p.ignoredQueues != nil && p.ignoredQueues.Match(name)
}

func (p *pass) ignoresExchange(name string) bool {
	return p.ignoredExchanges != nil && p.ignoredExchanges.Match(name)
}

// report adds a finding. since may be zero. The finding is about this node, unless f or the check says otherwise.
func (p *pass) report(c *Check, since time.Time, f Finding) {
	p.result.Counts[c]++
	g := p.result.groups[scope{c, f.VHost}]
	if g == nil {
		g = new(group)
		p.result.groups[scope{c, f.VHost}] = g
	}
	if len(g.kept) == keptMax {
		g.omitted++
		return
	}
	f.Check, f.Severity, f.Title = c.Name, c.Severity, c.Title
	if f.Node == "" && c.flags&clusterWide == 0 {
		f.Node = p.opt.Node
	}
	if !since.IsZero() {
		f.Since = since.UnixMilli()
	}
	if c.flags&ofEvents != 0 {
		f.Remedy += fmt.Sprintf(" This finding ends %s after the last such event.", span(p.lately()))
	}
	f.Commands = possible(f.Commands)
	if f.anonymous != nil {
		f.anonymous.commands = possible(f.anonymous.commands)
	}
	g.kept = append(g.kept, f)
}

// A question waits for a queue's runner, and must not touch the pass. The pass calls the function that it returns.
type question func() (evaluate func())

// askTimeout limits how long a pass waits for all its questions.
const askTimeout = time.Second

// askQueues asks the questions in another goroutine. A queue may not answer for long, for example while its node is
// cut off. The diagnosis is needed most at such a time. The result is the end of the work, by package clock:
// the wait from the last answer to a timeout is no work.
func (p *pass) askQueues() (workedUntil time.Time) {
	workedUntil = clock.Now()
	if len(p.questions) == 0 || !p.asking.CompareAndSwap(false, true) {
		return workedUntil
	}
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	answers := make(chan func(), len(p.questions))
	go func() { // ends with the last answer, or with the first answer after the timeout
		defer close(answers)
		defer p.asking.Store(false)
		for _, ask := range p.questions {
			if ctx.Err() != nil {
				return
			}
			answers <- ask()
		}
	}()
	for {
		select {
		case evaluate, more := <-answers:
			if !more {
				return workedUntil
			}
			evaluate()
			workedUntil = clock.Now()
		case <-ctx.Done():
			return workedUntil
		}
	}
}
