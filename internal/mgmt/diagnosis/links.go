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
			f.Remedy = linkRemedy(l.Error) + " The link then tries again by itself, unless its reconnect-delay is 0."
			if l.VHost != "" {
				f.Remedy += " mqctl set_parameter replaces the definition. A restart alone repairs nothing."
			}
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

// linkRemedies has the remedy for the errors that contain a text. The first match counts.
var linkRemedies = []struct{ text, remedy string }{
	{"username or password", loginRemedy},
	{"Login was refused", loginRemedy},
	{"SASL", loginRemedy},
	{"vhost", "Check the vhost and the names in the definition, and the permissions of the link's user there."},
	{"x509:", tlsRemedy},
	{"tls:", tlsRemedy},
}

const (
	loginRemedy = "Correct the user and the password in the link's URI, or add that user to the broker at that URI."
	tlsRemedy   = "Check the certificates and the TLS options in the link's URI, and that the port speaks TLS."
)

// linkRemedy returns the remedy for a link's error. The error may come from any broker, so only its text is known.
func linkRemedy(reason string) string {
	for _, known := range linkRemedies {
		if strings.Contains(reason, known.text) {
			return known.remedy
		}
	}
	return "Check that the other broker runs, and check the URI, the login and the names in the definition."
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
		f.Commands = []string{mqctlIn(l.VHost, "shovel_status"), mqctlIn(l.VHost, "shovel check", l.Name)}
	}
	if queue, ok := l.Facts.Lookup("src_queue"); ok {
		f.Problem += fmt.Sprintf(" Its source is queue '%s'.", queue)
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
