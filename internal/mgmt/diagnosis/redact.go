package diagnosis

import (
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// This file removes the parts of a finding that a user may not see. Each node does so for its own findings, also in a
// forwarded request.

// An anonymous has the texts of a finding for the users who may not see the finding's client.
type anonymous struct {
	problem, cause string
	commands       []string
}

// A note is a sentence that only some users may see.
type note struct {
	text    string
	visible func(*rest.Request) bool
}

// redacted returns f as the user may see it.
func redacted(r *rest.Request, f Finding) Finding {
	if a := f.anonymous; a != nil && (!r.CanSeeClientsOf(f.owner) || f.showsDefinitions && !r.CanRead(f.VHost)) {
		f.Problem, f.Cause, f.Commands = a.problem, a.cause, a.commands
		f.Connection, f.Client, f.ConsumerTag = "", "", ""
	}
	if f.Details != "" && !maySeeDetails(r, &f) {
		f.Details = ""
	}
	for _, n := range f.notes {
		if n.visible(r) {
			f.Details = sentences(f.Details, n.text)
		}
	}
	return f
}

// maySeeDetails reports whether the user may see the Details of a finding.
func maySeeDetails(r *rest.Request, f *Finding) bool {
	if f.Queue != "" {
		return r.User.Check(auth.Read, auth.Queue, f.VHost, f.Queue) == nil
	}
	return r.CanMonitor() && (f.VHost == "" || r.CanRead(f.VHost))
}
