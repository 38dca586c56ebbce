package diagnosis

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
)

// An Extension is what a protocol adds to the diagnosis. Each field is optional. A pass calls the functions, and they
// must not block.
type Extension struct {
	// Examine reports the findings of a vhost that concern this node. The checks come from NewCheck.
	// threshold is how long a state may last before it is a problem.
	Examine func(v *broker.VHost, threshold time.Duration, report func(*Check, Finding))
	// AwaitsClient reports whether the queue with a name exists to keep messages for an absent client.
	AwaitsClient func(queue string) bool
}

// NewCheck adds a check to Checks. It may be called only while the program is initialised.
func NewCheck(name string, severity Severity, title string) *Check {
	return newCheck(name, severity, title, 0)
}

// CommandIn returns a command of mqctl about a vhost, for Finding.Commands.
func CommandIn(vhost, verb string) string { return mqctlIn(vhost, verb) }

func (p *pass) checkExtensions(v *broker.VHost) {
	for _, x := range p.opt.Extensions {
		if x.Examine != nil {
			x.Examine(v, p.threshold, func(c *Check, f Finding) {
				f.VHost = v.Name
				p.report(c, time.Time{}, f)
			})
		}
	}
}

func (p *pass) awaitsClient(queue string) bool {
	return slices.ContainsFunc(p.opt.Extensions, func(x Extension) bool {
		return x.AwaitsClient != nil && x.AwaitsClient(queue)
	})
}
