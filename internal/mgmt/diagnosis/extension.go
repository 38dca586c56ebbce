package diagnosis

import (
	"time"

	"github.com/warrenmq/warren/internal/broker"
)

// An Extension is what a protocol adds to the diagnosis. Each field is optional. A pass calls the functions, and they
// must not block.
type Extension struct {
	// Examine reports the findings of a vhost that concern this node.
	Examine func(Examination)
	// Waiting returns the client for which the queue with a name keeps messages while the client is away. ok is false
	// for any other queue.
	Waiting func(queue string) (clientID string, ok bool)
}

// NewCheck adds a warning to Checks. It may be called only while the program is initialised.
func NewCheck(name, title string) *Check { return newCheck(name, Warning, title, 0) }

// An Examination is a pass over one vhost, as an Extension sees it. A condition is known by its check and two names.
// It is forgotten when a pass does not ask for it.
type Examination struct {
	VHost     *broker.VHost
	Threshold time.Duration // how long a state may last before it is a problem
	pass      *pass
}

// Report adds a finding in the vhost. since may be zero.
func (x Examination) Report(c *Check, since time.Time, f Finding) {
	f.VHost = x.VHost.Name
	x.pass.report(c, since, f)
}

// Ignores reports whether the settings exclude the queue or the group with a name.
func (x Examination) Ignores(name string) bool { return x.pass.ignoresQueue(name) }

// Lasts returns since when each pass has seen a condition with the same mark, which changes with any progress.
func (x Examination) Lasts(c *Check, name, id string, mark uint64) (since time.Time) {
	since, _ = x.pass.lasts(subject{c, x.VHost.Name, name, id}, mark)
	return since
}

// Lags reports whether a reader falls behind: a message has waited for the threshold, and the backlog has not shrunk.
// end counts the messages that have arrived, and backlog is the part of them that waits.
func (x Examination) Lags(c *Check, name, id string, end, backlog uint64) (since time.Time, lagging bool) {
	since, _, lagging = x.pass.lags(subject{c, x.VHost.Name, name, id}, end, backlog)
	return since, lagging
}

// Recurs returns by how much a counter has risen without a pause as long as the threshold, and since when.
func (x Examination) Recurs(c *Check, name, id string, counter uint64) (increase uint64, since time.Time) {
	return x.pass.recurs(subject{c, x.VHost.Name, name, id}, counter)
}

// Since returns the time from t to the pass.
func (x Examination) Since(t time.Time) time.Duration { return x.pass.now.Sub(t) }

// Command returns a command of mqctl in the vhost, for Finding.Commands.
func (x Examination) Command(verb string, args ...string) string {
	return mqctlIn(x.VHost.Name, verb, args...)
}

// Counted, Span and Listed word a number with its noun, a duration, and the first of some names, as all findings do.
var Counted, Span, Listed = counted[uint64], span, listedAll

func (p *pass) checkExtensions(v *broker.VHost) {
	for _, x := range p.opt.Extensions {
		if x.Examine != nil {
			x.Examine(Examination{v, p.threshold, p})
		}
	}
}

// waiting is Extension.Waiting for all protocols.
func (p *pass) waiting(queue string) (clientID string, ok bool) {
	for i := 0; i < len(p.opt.Extensions) && !ok; i++ {
		if waiting := p.opt.Extensions[i].Waiting; waiting != nil {
			clientID, ok = waiting(queue)
		}
	}
	return clientID, ok
}
