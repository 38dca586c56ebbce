// Package mismatch records declarations that are not equivalent to their queue, and tells operators what to do about
// them. Each node records the declarations of its own clients, in memory only.
package mismatch

import (
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/cmdline"
	"github.com/warrenmq/warren/queue"
)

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
	Against    *queue.Config // the queue's declaration

	logged bool
}

// recentMax is the number of Mismatches that a queue keeps. A further Mismatch replaces the least recent Mismatch.
const recentMax = 4

// A List has the recent Mismatches of a queue.
type List struct {
	mu     sync.Mutex // guards the fields below
	total  int64      // also counts the Mismatches that were replaced
	recent []Mismatch // the most recent first
}

// Add counts a declaration, and reports whether the caller is to log it. Add calls mayLog only if the Mismatch has not
// been logged.
func (l *List) Add(m Mismatch, mayLog func() bool) (log bool) {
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
	l.recent = slices.Insert(l.recent[:min(len(l.recent), recentMax-1)], 0, m)
	return log
}

func (m *Mismatch) repeats(earlier Mismatch) bool {
	return m.Difference == earlier.Difference && m.User == earlier.User && m.Client == earlier.Client &&
		m.Accepted == earlier.Accepted && m.Against == earlier.Against
}

// Log logs m. p is the policy of the queue, or nil. byPolicy is as for Accepts. The line has the commands in its text,
// because the log would escape the quotes in an attribute.
func (m *Mismatch) Log(log *slog.Logger, p *policy.Policy, byPolicy bool, more []any) {
	attrs := slices.Concat([]any{
		"vhost", m.Against.VHost, "queue", m.Against.Name, "user", m.User, "connection", m.Connection, "client",
		m.Client,
		"argument", m.Argument, "declared", m.Declared, "current", m.Current,
	}, more)
	if m.Accepted && !byPolicy {
		log.Warn("declaration differs from arguments that the broker has supplied: the queue is unchanged", attrs...)
		return
	}
	if m.Accepted {
		log.Info("declaration differs from its queue: accepted by policy, and the queue is unchanged", attrs...)
		return
	}
	lines := []string{"declaration differs from its queue: refused"}
	if command := m.CommandToAdopt(); command != "" {
		lines = append(lines, "To change the queue: "+command)
	}
	if command := m.CommandToAccept(p); command != "" {
		lines = append(lines, "To accept such declarations: "+command)
	}
	log.Warn(strings.Join(append(lines, "The declaration:"), "\n"), attrs...)
}

// Accepts reports whether the definition of a policy has declare-mismatch: accept.
func Accepts(definition map[string]any) bool {
	return definition[policy.DeclareMismatch] == "accept"
}

// StillRefused reports whether m was refused, and neither its queue nor its policy declare-mismatch has changed since.
func (m *Mismatch) StillRefused(cfg *queue.Config, definition map[string]any) bool {
	return !m.Accepted && m.Against == cfg && !Accepts(definition)
}

// CommandToAdopt returns the command line that changes the queue to the declaration of m; "" if there is none.
func (m *Mismatch) CommandToAdopt() string {
	switch vhost := m.Against.VHost; {
	case m.Type != "" && m.Changes != "":
		return cmdline.InVHost(vhost, "convert_queue", m.Against.Name, m.Type, m.Changes)
	case m.Type != "":
		return cmdline.InVHost(vhost, "convert_queue", m.Against.Name, m.Type)
	case m.Changes != "":
		return cmdline.InVHost(vhost, "alter_queue", m.Against.Name, m.Changes)
	}
	return ""
}

// CommandToAccept returns the command line that gives the queue the policy declare-mismatch: accept; "" if there is
// none. Only one policy applies to a queue. So the command extends the present policy of the queue, which a new policy
// would displace.
func (m *Mismatch) CommandToAccept(present *policy.Policy) string {
	p := policy.Policy{Name: "accept-" + m.Against.Name, Pattern: "^" + regexp.QuoteMeta(m.Against.Name) + "$",
		ApplyTo: "queues"}
	if present != nil {
		p = *present
	}
	definition := map[string]any{}
	maps.Copy(definition, p.Definition)
	definition[policy.DeclareMismatch] = "accept"
	verb := "set_policy --apply-to " + p.ApplyTo
	if p.Priority != 0 {
		verb += " --priority=" + strconv.FormatInt(p.Priority, 10)
	}
	return cmdline.InVHost(m.Against.VHost, verb, p.Name, p.Pattern, term.JSON(definition))
}

// Recent returns how many declarations have differed, and the most recent kinds of them. l may be nil.
func (l *List) Recent() (total int64, recent []Mismatch) {
	if l == nil {
		return 0, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total, slices.Clone(l.recent)
}
