package broker

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/event"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/cmdline"
	"github.com/warrenmq/warren/queue"
)

// This file handles declarations that are not equivalent to their queue. Each node records the declarations of its own
// clients, in memory only.

// A Mismatch is a declaration that differs from its queue, with its repetitions. A client that is refused usually
// reconnects, so the repetitions may come from several connections.
type Mismatch struct {
	args.Difference
	User       string
	Client     string // the name that the client has given to its connection; may be ""
	Connection string // of the last repetition; "" for a request of the management API
	Accepted   bool
	Count      int64
	First      time.Time // by package clock, like Last
	Last       time.Time

	against *queue.Config
	logged  bool
}

// mismatchesMax is the number of Mismatches that a queue keeps. A further Mismatch replaces the least recent Mismatch.
const mismatchesMax = 4

// mismatches are the recent Mismatches of a queue.
type mismatches struct {
	mu     sync.Mutex // guards the fields below
	total  int64      // also counts the Mismatches that were replaced
	recent []Mismatch // the most recent first
}

// A mismatchLine identifies similar lines in the log.
type mismatchLine struct {
	queue          uint64
	user, argument string
	accepted       bool
}

// onMismatch handles the declaration s, for which equivalent has returned refusal. The result is nil if the
// declaration is accepted all the same, and otherwise refusal. owner is as for equivalent. by has made the declaration.
func (q *Queue) onMismatch(refusal error, s QueueSpec, owner, by Owner) error {
	cfg := q.Config()
	difference, differs := args.Diff(cfg, s.Durable, s.AutoDelete, s.Args)
	if q.owner != owner || !differs { // no policy opens an exclusive queue to another connection
		return refusal
	}
	m := Mismatch{Difference: difference, User: event.UserOf(by), against: cfg}
	m.Accepted = q.AcceptsMismatches() || q.differsOnlyInSupplied(s)
	if c, ok := by.(namedClient); ok {
		m.Connection, m.Client = c.Name(), args.Shorten(c.ClientName())
	}
	if q.mismatches.Load() == nil {
		q.mismatches.CompareAndSwap(nil, new(mismatches))
	}
	var skipped []any
	if q.mismatches.Load().add(m, func() (allowed bool) {
		skipped, allowed = q.vhost.mismatchLines.Allow(mismatchLine{q.number, m.User, m.Argument, m.Accepted})
		return allowed
	}) {
		q.logMismatch(&m, skipped)
	}
	if m.Accepted {
		return nil
	}
	return refusal
}

// A namedClient is an Owner with a connection.
type namedClient interface {
	Name() string
	ClientName() string
}

// add counts a declaration, and reports whether the caller is to log it. add calls mayLog only if the Mismatch has not
// been logged.
func (l *mismatches) add(m Mismatch, mayLog func() bool) (log bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := clock.Now()
	m.Count, m.First, m.Last = 1, now, now
	if i := slices.IndexFunc(l.recent, m.repeats); i >= 0 {
		earlier := l.recent[i]
		m.Count, m.First, m.logged = earlier.Count+1, earlier.First, earlier.logged
		l.recent = slices.Delete(l.recent, i, i+1)
	}
	log = !m.logged && mayLog()
	m.logged = m.logged || log
	l.total++
	l.recent = slices.Insert(l.recent[:min(len(l.recent), mismatchesMax-1)], 0, m)
	return log
}

func (m *Mismatch) repeats(earlier Mismatch) bool {
	return m.Difference == earlier.Difference && m.User == earlier.User && m.Client == earlier.Client &&
		m.Accepted == earlier.Accepted && m.against == earlier.against
}

// logMismatch has the commands in the text of the line, because the log would escape the quotes in an attribute.
func (q *Queue) logMismatch(m *Mismatch, more []any) {
	attrs := slices.Concat([]any{
		"vhost", q.vhost.Name, "queue", q.Name(), "user", m.User, "connection", m.Connection, "client", m.Client,
		"argument", m.Argument, "declared", m.Declared, "current", m.Current,
	}, more)
	log := q.vhost.broker.opt.Log
	if m.Accepted && !q.AcceptsMismatches() {
		log.Warn("declaration differs from arguments that the broker has supplied: the queue is unchanged", attrs...)
		return
	}
	if m.Accepted {
		log.Info("declaration differs from its queue: accepted by policy, and the queue is unchanged", attrs...)
		return
	}
	lines := []string{"declaration differs from its queue: refused"}
	if command := q.CommandToAdopt(m); command != "" {
		lines = append(lines, "To change the queue: "+command)
	}
	if command := q.CommandToAccept(); command != "" {
		lines = append(lines, "To accept such declarations: "+command)
	}
	log.Warn(strings.Join(append(lines, "The declaration:"), "\n"), attrs...)
}

// AcceptsMismatches reports whether q has the policy declare-mismatch: accept.
func (q *Queue) AcceptsMismatches() bool {
	return q.Effective().Definition[policy.DeclareMismatch] == "accept"
}

// Mismatches returns how many declarations on this node have differed from q, and the most recent kinds of them.
func (q *Queue) Mismatches() (total int64, recent []Mismatch) {
	l := q.mismatches.Load()
	if l == nil {
		return 0, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total, slices.Clone(l.recent)
}

// StillRefuses reports whether m was refused, and neither q nor its policy declare-mismatch has changed since.
func (q *Queue) StillRefuses(m *Mismatch) bool {
	return !m.Accepted && m.against == q.Config() && !q.AcceptsMismatches()
}

// CommandToAdopt returns the command line that changes q to the declaration of m; "" if there is none.
func (q *Queue) CommandToAdopt(m *Mismatch) string {
	switch vhost := q.vhost.Name; {
	case m.Type != "" && m.Changes != "":
		return cmdline.InVHost(vhost, "convert_queue", q.Name(), m.Type, m.Changes)
	case m.Type != "":
		return cmdline.InVHost(vhost, "convert_queue", q.Name(), m.Type)
	case m.Changes != "":
		return cmdline.InVHost(vhost, "alter_queue", q.Name(), m.Changes)
	}
	return ""
}

// CommandToAccept returns the command line that gives q the policy declare-mismatch: accept; "" if there is none. Only
// one policy applies to a queue. So the command extends the present policy of q, which a new policy would displace.
func (q *Queue) CommandToAccept() string {
	p := policy.Policy{Name: "accept-" + q.Name(), Pattern: "^" + regexp.QuoteMeta(q.Name()) + "$", ApplyTo: "queues"}
	if present := q.Effective().User; present != nil {
		p = *present
	}
	definition := map[string]any{}
	maps.Copy(definition, p.Definition)
	definition[policy.DeclareMismatch] = "accept"
	verb := "set_policy --apply-to " + p.ApplyTo
	if p.Priority != 0 {
		verb += " --priority=" + strconv.FormatInt(p.Priority, 10)
	}
	return cmdline.InVHost(q.vhost.Name, verb, p.Name, p.Pattern, term.JSON(definition))
}
