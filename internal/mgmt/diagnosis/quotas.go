package diagnosis

import (
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/definitions/parameter"
)

// refusedObjects has what a client cannot create at each limit on a number of objects.
var refusedObjects = map[string]string{
	parameter.MaxConnections: "connections", parameter.MaxChannels: "channels", parameter.MaxQueues: "queues",
}

// checkQuotas examines the limits of vhosts and users. A limit of 0 is no finding: it closes a tenant on purpose.
func (p *pass) checkQuotas() {
	for _, l := range inspect.LimitUses(p.opt.Broker) {
		switch {
		case l.Used < l.Limit || l.Limit == 0:
		case l.Name == parameter.MaxBytes:
			p.reportFullVHost(&l)
		case refusedObjects[l.Name] != "":
			p.checkObjectLimit(&l)
		}
	}
	for _, t := range p.opt.Broker.Quotas().Throttled() {
		// Short waits are the purpose of a rate.
		n, since := p.rises(subject{check: throttled, vhost: t.VHost, name: t.User}, uint64(t.Time))
		if waited := time.Duration(n); waited >= p.threshold {
			p.reportThrottled(t.VHost, t.User, waited, since)
		}
	}
}

func (p *pass) reportFullVHost(l *inspect.LimitUse) {
	since, _ := p.lasts(subject{check: vhostFull, vhost: l.VHost}, 0)
	p.report(vhostFull, since, Finding{
		VHost:   l.VHost,
		Problem: fmt.Sprintf("Vhost '%s' refuses publishes.", l.VHost),
		Cause: fmt.Sprintf("Its messages take %s, and its limit max-bytes is %s. A publisher that waits "+
			"for confirms gets a refusal, which a Kafka producer retries until it times out. Other publishers do not "+
			"notice.", size(l.Used), size(l.Limit)),
		Remedy:   "Consume from the largest queues, shorten a retention or keep-acked, or raise the limit.",
		Commands: []string{mqctlIn(l.VHost, "list_queues", "name", "type", "messages", "message_bytes"), listUse(l)},
	})
}

func (p *pass) checkObjectLimit(l *inspect.LimitUse) {
	since, long := p.lasts(subject{quotaReached, l.VHost, l.User, l.Name}, 0)
	if !long {
		return
	}
	tenant, objects := fmt.Sprintf("Vhost '%s'", l.VHost), refusedObjects[l.Name]
	if l.User != "" {
		tenant = fmt.Sprintf("User '%s'", l.User)
	}
	p.report(quotaReached, since, Finding{
		VHost:   l.VHost,
		Problem: fmt.Sprintf("%s can have no further %s.", tenant, objects),
		Cause: fmt.Sprintf("Its limit %s is %s, and it has %s on all nodes together.",
			l.Name, humanize.Comma(l.Limit), humanize.Comma(l.Used)),
		Remedy:   fmt.Sprintf("Look for a client that leaks %s, or raise the limit.", objects),
		Commands: []string{listUse(l)},
	})
}

func (p *pass) reportThrottled(vhost, user string, waited time.Duration, since time.Time) {
	const why = "The publishers exceed the max-publish-rate or the max-publish-bytes-rate of the user or of the vhost."
	problem := func(whose string) string {
		return fmt.Sprintf("Publishers of %s in vhost '%s' have waited for %s in all, in the last %s.",
			whose, vhost, span(waited), p.spanSince(since))
	}
	ofVHost := listUse(&inspect.LimitUse{VHost: vhost})
	p.report(throttled, since, Finding{
		VHost: vhost, owner: user,
		anonymous: &anonymous{problem: problem("another user"), cause: why, commands: []string{ofVHost}},
		Problem:   problem("user '" + user + "'"),
		Cause:     why,
		Remedy:    "No message is lost. If the tenant needs a higher rate, raise the limit.",
		Commands:  []string{ofVHost, listUse(&inspect.LimitUse{User: user})},
	})
}

// listUse returns the command that shows all limits of the vhost or the user of l.
func listUse(l *inspect.LimitUse) string {
	if l.User != "" {
		return mqctl("list_user_limits --used --user", l.User)
	}
	return mqctlIn(l.VHost, "list_vhost_limits --used")
}
