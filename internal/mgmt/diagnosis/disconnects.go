package diagnosis

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// The failures that make a finding. A person mistypes a password, and a network fails, once or twice.
const (
	refusalsMin = 3 // for one reason, of all clients together: many take a new id for each attempt
	lossesMin   = 5 // of one client in a row
)

// A series is the recurring disconnects that have one cause.
type series []connection.Disconnect

// numbers matches the parts of a reason that differ among clients with the same fault.
var numbers = regexp.MustCompile(`\d+`)

// checkDisconnects looks for clients that are refused, or that lose their connections, again and again.
func (p *pass) checkDisconnects() {
	type fault struct {
		outcome connection.Outcome
		subject Subject
		reason  string
	}
	var order []fault
	byFault := map[fault]series{}
	var notFinalized series
	counts := func(d *connection.Disconnect) bool { // a limit or an outage has a finding of its own
		return d.Outcome != connection.Unavailable && (d.Outcome.IsRefusal() || d.Count >= lossesMin)
	}
	for _, d := range p.opt.Broker.Clients.Disconnects.Ongoing(p.now, p.lately(), counts) {
		f := fault{d.Outcome, Subject{VHost: d.VHost, Protocol: d.Protocol}, numbers.ReplaceAllString(d.Reason, "")}
		if _, known := p.opt.Broker.Users().User(d.User); known || d.VHost != "" { // a client may claim any name
			f.subject.User = d.User
		}
		switch {
		case d.Outcome == connection.NotFinalized:
			notFinalized = append(notFinalized, d)
			continue
		case d.Outcome == connection.RequestRefused && d.At.Sub(d.Since) < p.threshold:
			continue
		case d.Outcome == connection.TakenOver:
			f.subject.Client, f.subject.User = d.ClientName, ""
		}
		if byFault[f] == nil {
			order = append(order, f)
		}
		byFault[f] = append(byFault[f], d)
	}
	for _, f := range order {
		switch s := byFault[f]; f.outcome {
		case connection.Refused:
			p.reportRefused(f.subject, s)
		case connection.RequestRefused:
			p.reportRequests(f.subject, s)
		case connection.TakenOver:
			p.reportConflict(f.subject, s)
		default:
			p.reportLosses(f.subject, s)
		}
	}
	p.checkUpgrade(notFinalized)
}

// total returns the number of disconnects, and when the first was.
func (s series) total() (count int, since time.Time) {
	for _, d := range s {
		count += d.Count
	}
	return count, slices.MinFunc(s, func(a, b connection.Disconnect) int { return a.Since.Compare(b.Since) }).Since
}

// clients names the clients in a sentence.
func (s series) clients() string {
	var names []string
	for _, d := range s[:min(len(s), namesMax)] {
		name := "the client at " + d.Hosts[0]
		if d.ClientName != "" {
			name = fmt.Sprintf("client '%s' (%s)", d.ClientName, d.Hosts[0])
		}
		names = append(names, name)
	}
	return listed(names, len(s))
}

// visible reports whether the user may see the clients, as in the list of connections. A refused client has only
// claimed its user.
func (s series) visible(r *rest.Request) bool {
	return r.CanMonitor() || !slices.ContainsFunc(s, func(d connection.Disconnect) bool {
		return d.Outcome.IsRefusal() || !r.CanSeeClientsOf(d.User)
	})
}

func (p *pass) reportRefused(about Subject, s series) {
	count, since := s.total()
	if count < refusalsMin {
		return
	}
	user := ""
	if about.User != "" {
		user = fmt.Sprintf(" as user '%s'", about.User)
	}
	remedy := "Correct the password, the vhost or the port in the client, or give its user the missing permission."
	if strings.Contains(s[0].Reason, "can only connect via localhost") {
		remedy = "A client without a login counts as that user. Give the client a user of its own: see " +
			"'mqctl help user add'."
	}
	p.report(clientsRefused, since, Finding{
		Subject: about,
		Problem: fmt.Sprintf("The broker has refused %s over %s%s in the last %s: %s.",
			counted(count, "connection"), about.Protocol, user, p.spanSince(since), s.clients()),
		Cause:    "The reason was: " + s[0].Reason + ".",
		Remedy:   remedy + " If you do not know the client, block its address.",
		Commands: []string{mqctl("client refused")},
	}.OnlyFor(s.visible))
}

func (p *pass) reportRequests(about Subject, s series) {
	count, since := s.total()
	if len(s) == 1 {
		about.Client = s[0].ClientName
	}
	p.report(requestsRefused, since, Finding{
		Subject: about,
		Problem: fmt.Sprintf("Over %s, the broker has refused %s or messages of user '%s' in the last %s: %s.",
			about.Protocol, counted(count, "request"), about.User, p.spanSince(since), s.clients()),
		Cause:    capitalised(s[0].Reason) + ".",
		Remedy:   "Correct the client, its permissions or the limit. Many clients report this only in a callback.",
		Commands: []string{mqctl("client refused")},
	}.OnlyFor(s.visible))
}

func (p *pass) reportConflict(about Subject, s series) {
	count, since := s.total()
	var hosts []string
	for _, d := range s {
		hosts = append(hosts, d.Hosts...)
	}
	p.report(clientIDConflict, since, Finding{
		Subject: about,
		Problem: fmt.Sprintf("Clients with the id '%s' in vhost '%s' have disconnected each other %s in the last %s.",
			about.Client, about.VHost, counted(count, "time"), p.spanSince(since)),
		Cause: "A client id can be connected only once, so each new connection ends the previous one. Two devices " +
			"have this id, or one program runs twice. They connect from " +
			listedAll(slices.Compact(slices.Sorted(slices.Values(hosts)))) + ".",
		Remedy:   "Give each client an id of its own. Until then they share one session, and each misses messages.",
		Commands: []string{mqctl("client disconnects")},
	}.OnlyFor(s.visible))
}

func (p *pass) reportLosses(about Subject, s series) {
	count, since := s.total()
	if len(s) == 1 {
		about.Client = s[0].ClientName
	}
	p.report(reconnectLoop, since, Finding{
		Subject: about,
		Problem: fmt.Sprintf("Over %s, user '%s' has lost %s in the last %s: %s.",
			about.Protocol, about.User, counted(count, "connection"), p.spanSince(since), s.clients()),
		Cause: "The last one has ended with: " + s[0].Reason + ".",
		Remedy: "If that is a refusal, correct the client or its permissions. Otherwise check the network, and that " +
			"no proxy has an idle timeout below the client's heartbeat or keep alive.",
		Commands: []string{mqctl("client disconnects")},
	}.OnlyFor(s.visible))
}

// checkUpgrade looks for an upgrade that clients wait for, or that would never be finalised by itself.
func (p *pass) checkUpgrade(refused series) {
	state := p.opt.Broker.Gate().State()
	at, automatic := state.FinalizeAt(p.cfg.FinalizeAfter)
	notReady := state.CheckFinalize(state.Target())
	if state.Target() == state.Finalized || refused == nil && (automatic || notReady != nil || state.Held) {
		return
	}
	since, long := p.lasts(subject{check: upgradePending}, 0)
	if !long && refused == nil {
		return
	}
	var waiting []string
	for _, f := range state.Waiting() {
		waiting = append(waiting, f.Name)
	}
	f := Finding{
		Problem: fmt.Sprintf("The upgrade to cluster version %d is not finalised, so these features are refused: %s.",
			state.Target(), listedAll(waiting)),
		Cause:    "Until the finalisation each node can go back to the previous release, so new features wait.",
		Remedy:   "If the new release works, finalise the upgrade. After that no node can go back.",
		Commands: []string{mqctl("upgrade status"), mqctl("upgrade finalize")},
	}
	if refused != nil {
		var protocols []string
		for _, d := range refused {
			protocols = append(protocols, d.Protocol)
		}
		f.Problem = fmt.Sprintf("All clients of %s are refused, because the upgrade to cluster version %d is not "+
			"finalised.", listedAll(slices.Compact(slices.Sorted(slices.Values(protocols)))), state.Target())
	}
	if notReady != nil {
		f.Remedy = capitalised(notReady.Error()) + "."
	} else if automatic {
		f.Cause += " The cluster finalises the upgrade by itself in " + span(at.Sub(p.now)) + "."
	}
	p.report(upgradePending, since, f)
}
