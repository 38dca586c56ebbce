package diagnosis

import (
	"fmt"

	"github.com/warrenmq/warren/internal/broker"
)

// checkDeclarations reports the declarations of this node's clients that a queue has lately refused.
func (p *pass) checkDeclarations(q *examined) {
	named := q.Queue
	if index, isPartition := q.PartitionIndex(); isPartition {
		entry, ok := q.VHost().Table().Queue(q.name)
		if index != 0 || !ok {
			return
		}
		named = broker.QueueOf(entry)
	}
	_, recent := named.Mismatches()
	for _, m := range recent {
		if p.now.Sub(m.Last) > p.lately() || !m.StillRefused(named.Config(), named.Effective().Definition) {
			continue
		}
		who := fmt.Sprintf("user '%s' over HTTP", m.User)
		if m.Connection != "" {
			who = describeClient(m.Client, m.User, m.Connection)
		}
		problem := fmt.Sprintf("%s has refused %s", capitalised(describeQueue(named)), counted(m.Count, "declaration"))
		p.reportQueue(declareMismatch, q, m.First, Finding{
			Connection: m.Connection, Client: m.Client,
			Problem: problem + " of " + who + ".",
			Cause: fmt.Sprintf("The declaration has %s = %s, but the queue has %s. The client gets the error 406.",
				m.Argument, m.Declared, m.Current),
			Remedy: "If the queue is right, correct the client, or accept its declaration with the policy " +
				"declare-mismatch. If the client is right, change the queue: --dry-run shows the effects first.",
			Commands: []string{m.CommandToAdopt(), m.CommandToAccept(named.Effective().User)},
			owner:    m.User, showsDefinitions: true,
			anonymous: &anonymous{
				problem: problem + " of a client.",
				cause:   "The declaration has another " + m.Argument + " than the queue.",
			},
		})
	}
}
