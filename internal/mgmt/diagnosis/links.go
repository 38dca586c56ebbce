package diagnosis

import (
	"fmt"
	"strings"

	"github.com/warrenmq/warren/internal/link"
)

// checkLinks examines the shovels and the federation links that run on this node.
func (p *pass) checkLinks() {
	for _, l := range p.opt.Links() {
		switch {
		case l.Phase == link.Failed || l.Phase == link.Starting:
			// A link that has failed before is Starting during each further attempt.
			since, long := p.lasts(subject{linkDown, l.VHost, l.Name, l.ID}, 0)
			if !long && l.Error == "" {
				continue
			}
			f := aboutLink(&l, "is not running", l.Error)
			f.Remedy = "Check that the other broker runs, and check the URI, the login and the names in the " +
				"definition. A link tries again by itself, unless its reconnect-delay is 0."
			f.Commands = append(f.Commands, restartLink(&l)...)
			p.report(linkDown, since, f)
		case l.Phase == link.Running && l.Blocked != "":
			if since, long := p.lasts(subject{linkBlocked, l.VHost, l.Name, l.ID}, l.Moved); long {
				f := aboutLink(&l, "has moved nothing for "+p.spanSince(since), l.Blocked)
				f.Remedy = "Make room at the destination. The link keeps its messages, and continues by itself."
				p.report(linkBlocked, since, f)
			}
		}
	}
}

// aboutLink returns a finding without its remedy. reason is "" if the link is still connecting.
func aboutLink(l *link.Status, problem, reason string) Finding {
	f := Finding{VHost: l.VHost, Link: l.Name, Cause: "The other end does not answer."}
	switch {
	case l.Kind == link.Federation:
		f.Problem = fmt.Sprintf("The link of %s %s.", l.Name, problem)
		f.Commands = []string{mqctl("federation_status")}
	case l.VHost == "":
		f.Problem = fmt.Sprintf("Shovel '%s' of the settings %s.", l.Name, problem)
		f.Commands = []string{mqctl("shovel_status")}
	default:
		f.Problem = fmt.Sprintf("Shovel '%s' in vhost '%s' %s.", l.Name, l.VHost, problem)
		f.Commands = []string{mqctlIn(l.VHost, "shovel_status")}
	}
	if reason != "" {
		f.Cause = fmt.Sprintf("The error is: %s.", strings.TrimSuffix(shortened(reason), "."))
	}
	return f
}

// restartLink returns the command that makes a link try again at once, if there is such a command.
func restartLink(l *link.Status) []string {
	switch {
	case l.Kind == link.Federation:
		return []string{mqctl("restart_federation_link", l.ID)}
	case l.VHost == "":
		return nil
	}
	return []string{mqctlIn(l.VHost, "restart_shovel", l.Name)}
}
