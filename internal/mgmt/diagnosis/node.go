package diagnosis

import (
	"cmp"
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/observability/stats/process"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// checkNode examines the node's resources. The queues and the clients have been examined before.
func (p *pass) checkNode() {
	p.checkAlarms()
	p.checkListeners()
	p.checkLimits()
	p.checkBudgets()
	p.checkCertificates()
	p.checkLoginBackends()
	p.checkQuarantine()
	for _, e := range p.opt.Broker.Incidents().Entries() {
		p.reportDamage(&e)
	}
	for _, s := range p.opt.Broker.Incidents().Stops() {
		p.reportStop(&s)
	}
}

// defaultDiskLimit is the default of disk_free_limit.absolute, in bytes.
const defaultDiskLimit = 50e6

func (p *pass) checkAlarms() {
	r := &p.resources
	blocked := ""
	if len(p.blocked) > 0 {
		blocked = "Blocked now: " + listedAll(p.blocked) + "."
	}
	if r.MemoryAlarm {
		since, _ := p.lasts(subject{check: memoryAlarm}, 0)
		p.report(memoryAlarm, since, Finding{
			Problem: fmt.Sprintf("Node %s is low on memory, and blocks its publishers.", p.opt.Node),
			Cause:   "The node uses more memory than vm_memory_high_watermark allows.",
			Details: sentences(fmt.Sprintf("It uses %s, and the limit is %s.", size(r.MemoryUsed), size(r.MemoryLimit)),
				p.mostMemory.sentence("Most messages in memory", size), blocked),
			Remedy: "Let consumers empty the largest queues, and give them a prefetch limit. " +
				"If the machine has memory to spare, raise the limit on that node.",
			Commands: []string{p.mqctlHere("memory_breakdown"), p.raiseWatermark(r.MemoryLimit, r.MemoryTotal)},
		})
	}
	if !r.DiskAlarm {
		return
	}
	since, _ := p.lasts(subject{check: diskAlarm}, 0)
	f := Finding{
		Problem: fmt.Sprintf("Node %s is low on disk space, and blocks its publishers.", p.opt.Node),
		Cause:   "The disk has less free space than disk_free_limit requires.",
		Details: sentences(
			fmt.Sprintf("Free in %s: %s. The limit is %s.", p.cfg.DataDir, size(r.DiskFree), size(r.DiskLimit)),
			p.mostDisk.sentence("Most messages on disk", size), blocked),
		Remedy: "Free or add disk space, or let consumers empty the largest queues. Delete nothing in the data " +
			"directory. If the limit is too high, lower it on that node with mqctl set_disk_free_limit.",
		Commands: []string{mqctl("list_queues", "name", "messages", "message_bytes", "consumers")},
	}
	if r.DiskLimit > defaultDiskLimit && r.DiskFault == "" {
		f.Cause += " That limit has been raised above its default of 50 MB."
		if r.DiskFree > defaultDiskLimit && r.DiskFree < r.DiskLimit/2 {
			f.Remedy = "The limit is far above the free space. If the limit is a mistake, lower it on that node, " +
				"and in the node's settings. Otherwise free or add disk space. Delete nothing in the data directory."
			f.Commands = append([]string{p.mqctlHere("set_disk_free_limit", "50MB")}, f.Commands...)
		}
	}
	if r.DiskFault != "" {
		f.Problem = fmt.Sprintf("Node %s cannot write to its disk, and blocks its publishers.", p.opt.Node)
		f.Cause = "The disk is full, or it fails."
		f.Details = sentences(fmt.Sprintf("The error is: %s.", r.DiskFault), f.Details)
	}
	p.report(diskAlarm, since, f)
}

// raiseWatermark returns a command that sets a higher memory limit: the default, or else a fifth more of the memory.
func (p *pass) raiseWatermark(limit, total int64) string {
	const standard, most = 0.4, 0.9
	share := standard
	if total > 0 && float64(limit) >= 0.99*standard*float64(total) {
		share = min(float64(limit)/float64(total)+0.2, most)
	}
	return p.mqctlHere("set_vm_memory_high_watermark", fmt.Sprintf("%.1f", share))
}

func (p *pass) checkListeners() {
	if !p.opt.Suspended() || p.opt.Draining() { // maintenance mode has its own finding
		return
	}
	p.report(listenersSuspended, time.Time{}, Finding{
		Problem:  fmt.Sprintf("Node %s accepts no new clients.", p.opt.Node),
		Cause:    "An operator has closed its ports with mqctl suspend_listeners.",
		Remedy:   "When the work is done, run this command on that node.",
		Commands: []string{p.mqctlHere("resume_listeners")},
	})
}

// checkLimits examines the numbers of connections and of open files.
func (p *pass) checkLimits() {
	open := 0
	var users ranking
	for user, n := range p.connections {
		open += n
		users.add("user '"+user+"'", int64(n))
	}
	most := users.sentence("Most connections", func(n int64) string { return fmt.Sprint(n) })
	listConnections := []string{mqctl("list_connections", "user", "peer_host", "client_properties")}
	if open >= p.cfg.ConnectionMax {
		p.report(connectionLimit, time.Time{}, Finding{
			Problem:  fmt.Sprintf("Node %s refuses new connections.", p.opt.Node),
			Cause:    fmt.Sprintf("It has %s, which is its connection_max.", counted(open, "connection")),
			Details:  most,
			Remedy:   "Look for a client that does not close its connections. Or raise connection_max, and reload.",
			Commands: append(listConnections, p.mqctlHere("reload")),
		})
	}
	if u := process.Read(); u.FileLimit > 0 && u.Files > u.FileLimit/10*9 {
		p.report(fileDescriptors, time.Time{}, Finding{
			Problem: fmt.Sprintf("Node %s uses %d of its %d file descriptors.", p.opt.Node, u.Files, u.FileLimit),
			Cause:   "Each connection needs one. At the limit the node can accept no client and open no file.",
			Details: most,
			Remedy: "Look for a client that does not close its connections. " +
				"Or raise the limit (LimitNOFILE in systemd, ulimit -n), and restart the node.",
			Commands: listConnections,
		})
	}
}

func (p *pass) checkBudgets() {
	for _, u := range p.opt.Broker.Budgets() {
		if u.Name == "buffers" || u.Name == "messages" {
			continue // these budgets only slow clients down, as flow control does
		}
		n, since := p.rises(subject{check: budgetReached, name: u.Name}, uint64(u.Reached))
		if n == 0 {
			continue
		}
		p.report(budgetReached, since, Finding{
			Problem: fmt.Sprintf("Node %s has limited a vhost or a user %s in the last %s.",
				p.opt.Node, counted(n, "time"), p.spanSince(since)),
			Cause: fmt.Sprintf("The vhost or the user has used up its share of the memory budget '%s', which is %s.",
				u.Name, size(u.Limit)),
			Remedy: fmt.Sprintf("The log names the vhost or the user. If the use is intended, raise %s, and reload.",
				u.Setting),
			Commands: []string{p.mqctlHere("log_tail"), p.mqctlHere("reload")},
		})
	}
}

// certificateNotice is how long before its end a certificate is a finding.
const certificateNotice = 30 * 24 * time.Hour

func (p *pass) checkCertificates() {
	for setting, chain := range p.opt.Certificates() {
		for _, c := range chain {
			left := time.Until(c.NotAfter)
			if left > certificateNotice {
				continue
			}
			name := fmt.Sprintf("The certificate '%s' of node %s", c.Subject, p.opt.Node)
			end := c.NotAfter.UTC().Format("2006-01-02 15:04 UTC")
			f := Finding{
				Problem: fmt.Sprintf("%s expires in %s, at %s.", name, span(left), end),
				Cause:   "Clients and nodes refuse an expired certificate.",
				Remedy: fmt.Sprintf("Replace the files that %[1]s.certfile and %[1]s.keyfile name. The node reloads "+
					"them by itself, and connections stay open. If you have done that, a reload says what is wrong.",
					setting),
				Commands: []string{p.mqctlHere("reload")},
			}
			if left > 0 {
				p.report(certificateExpiring, time.Time{}, f)
				continue
			}
			f.Problem = fmt.Sprintf("%s expired at %s.", name, end)
			p.report(certificateExpired, c.NotAfter, f)
		}
	}
}

func (p *pass) checkLoginBackends() {
	for _, provider := range p.opt.Broker.Users().Stats().Providers {
		if !provider.Down {
			continue
		}
		since, _ := p.lasts(subject{check: loginBackendDown, name: provider.Name}, 0)
		p.report(loginBackendDown, since, Finding{
			Problem: fmt.Sprintf("Node %s cannot check the logins of the back end '%s'.", p.opt.Node, provider.Name),
			Cause:   "The last request to its server has failed.",
			Remedy: "Check that server, and the network to it. The log has the error. " +
				"The finding ends with the next request that succeeds.",
			Commands: []string{p.mqctlHere("log_tail")},
		})
	}
}

func (p *pass) checkQuarantine() {
	logs, messages := p.opt.Broker.Logs.Quarantined(), 0
	if len(logs) == 0 {
		return
	}
	for _, l := range logs {
		messages += l.Messages
	}
	p.report(quarantine, time.Time{}, Finding{
		Problem: fmt.Sprintf("Node %s keeps %s of %s in quarantine, where no consumer gets them.",
			p.opt.Node, counted(messages, "message"), counted(len(logs), "queue")),
		Cause: "Their queue is missing from the definitions, or it is unknown whether they were confirmed, " +
			"or they could replace newer messages of a compacted stream.",
		Remedy: "Declare or import the missing queues, and their messages return. " +
			"Return the other messages with mqctl quarantine restore.",
		Commands: []string{p.mqctlHere("quarantine list")},
	})
}

// reportDamage reports what the node has recorded about a queue, an exchange or a file.
func (p *pass) reportDamage(e *integrity.Entry) {
	check, facts := damage, []string{fmt.Sprintf("Node %s has recorded damage to %s.", p.opt.Node, e.Subject)}
	if e.IsLoss() {
		check = messagesLost
	}
	for _, fact := range []struct {
		label string
		count int64
	}{
		{"Lost", e.Lost}, {"Possibly lost", e.PossiblyLost}, {"Repaired", e.Repaired},
		{"Divergent", e.Divergent},
	} {
		if fact.count > 0 {
			facts = append(facts, fmt.Sprintf("%s: %d.", fact.label, fact.count))
		}
	}
	if e.UnknownLoss {
		facts = append(facts, "Messages of any queue may be lost.")
	}
	p.report(check, e.First, Finding{
		VHost: e.VHost, Queue: e.Queue, Exchange: e.Exchange,
		Problem: sentences(facts...),
		Cause:   fmt.Sprintf("The recorded cause is: %s.", cmp.Or(e.Cause, "unknown")),
		Remedy: "Check the disk of that node, and verify all copies. Have lost messages published again. " +
			"Then remove the record with mqctl dismiss_damage.",
		Commands: []string{mqctl("list_damage"), mqctl("verify")},
	})
}

// reportStop reports a queue that damage keeps from going on.
func (p *pass) reportStop(s *integrity.Stop) {
	f := Finding{
		VHost: s.VHost, Queue: s.Queue, Exchange: s.Exchange,
		Problem: fmt.Sprintf("The %s has stopped.", s.Subject),
		Cause:   fmt.Sprintf("It waits because %s.", s.Reason(p.opt.Node)),
		Remedy: "Start all nodes that have a copy. If the queue still waits, look at the copies, and choose one. " +
			"The others go to the quarantine.",
		Commands: []string{mqctl("choose_copy", "-p", s.VHost, cmp.Or(s.Queue, s.Exchange))},
	}
	if s.Cause == integrity.BadBlock || s.Cause == integrity.AwaitedCopy {
		f.Remedy = "Start all nodes that have a copy, and repair their disks. " +
			"If a block stays unreadable, give it up on its node. The command first lists the messages that this costs."
		f.Commands = []string{p.mqctlHere("discard_bad_blocks")}
	}
	p.report(queueStopped, time.Time{}, f)
}
