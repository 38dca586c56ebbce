package diagnosis

import (
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// checkAccessKeys looks for the access keys that this node cannot decrypt. Only administrators may see keys.
func (p *pass) checkAccessKeys() {
	const commandsMax = 10
	users, lost, f := p.opt.Broker.Users(), 0, Finding{
		Cause: "The secrets are encrypted with the key of another broker, or with a former secret of the cluster. " +
			"That happens after a restore or an import elsewhere, and when the file session.key is lost.",
		Remedy: "Add each key again, with the secret that its clients have. Or set warren.cluster_other_secret " +
			"to the former secret on all nodes, and reload them.",
	}
	for _, k := range users.AccessKeys() {
		if now, _, ok := users.AccessKey(k.ID); ok || now.ID == "" { // or it is deleted by now
			continue
		}
		lost++
		if lost <= commandsMax {
			f.Commands = append(f.Commands,
				mqctl("key add --secret -", "--vhost", k.VHost, "--id", k.ID, "--", k.User))
		}
	}
	if lost > 0 {
		f.Problem = fmt.Sprintf("Node %s cannot decrypt %s, whose clients it refuses.", p.opt.Node,
			counted(lost, "access key"))
		p.report(keyUndecryptable, time.Time{},
			f.OnlyFor(func(r *rest.Request) bool { return r.User.HasTag("administrator") }))
	}
}
