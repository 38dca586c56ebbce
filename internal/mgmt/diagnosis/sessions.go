package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// sessionBacklogMin is the number of messages from which an offline session piles up. Keeping some is its purpose.
const sessionBacklogMin = 1000

// An offlineSession is a session whose messages pile up.
type offlineSession struct {
	clientID, queue string
	messages        int
	since           time.Time
}

// checkSession examines the queue of a session, which has messages and no consumer.
func (p *pass) checkSession(q *examined, clientID string) {
	if q.stats.Ready < sessionBacklogMin {
		return
	}
	since, grown, lagging := p.lags(q.subject(sessionBacklog, ""), q.stats.Counters.Published, uint64(q.stats.Ready))
	if lagging && grown > 0 {
		p.piling = append(p.piling, offlineSession{clientID, q.name, q.stats.Ready, since})
	}
}

// reportSessions gives the sessions of a vhost one finding, because a fleet of devices goes offline together.
func (p *pass) reportSessions(vhost string) {
	all := p.piling
	p.piling = nil
	if len(all) == 0 {
		return
	}
	slices.SortFunc(all, func(a, b offlineSession) int {
		return cmp.Or(cmp.Compare(b.messages, a.messages), cmp.Compare(a.clientID, b.clientID))
	})
	var largest []string
	for _, s := range all[:min(len(all), namesMax)] {
		largest = append(largest, fmt.Sprintf("'%s' with %s", s.clientID, counted(s.messages, "message")))
	}
	f := Finding{
		VHost: vhost,
		Problem: fmt.Sprintf("Messages pile up in %s of vhost '%s': %s.",
			counted(len(all), "offline session"), vhost, listed(largest, len(all))),
		Cause: "A persistent session keeps the messages of its subscriptions until its client returns, or until the " +
			"session expires.",
		Remedy: "Bring the clients back, or delete the sessions of those that are gone for good. To bound all " +
			"sessions, lower their expiry interval, or give their queues a policy with max-length.",
		Commands: []string{mqctlIn(vhost, "device list")},
	}
	if len(all) == 1 {
		f.Client, f.Queue = all[0].clientID, all[0].queue
	}
	p.report(sessionBacklog, all[0].since, f)
}
