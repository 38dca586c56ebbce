package node

import (
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/store"
)

// newChecker returns the source of mqctl doctor's findings. The broker must exist.
func (n *Node) newChecker(name string) *diagnosis.Checker {
	var extensions []diagnosis.Extension
	for _, p := range plugin.All() {
		extensions = append(extensions, p.Diagnosis)
	}
	return diagnosis.New(diagnosis.Options{
		Broker: n.broker, Node: name, Settings: n.Settings, Cluster: n.Cluster, HasQuorum: n.hasQuorum,
		Draining: n.Draining, Links: n.allLinks, Certificates: n.certificates.chains,
		Suspended: n.closedToClients, StoredBytes: storedBytes(n.store), Extensions: extensions,
		BackupFailure: n.backups.Failure,
	})
}

// storedBytes returns a function for the size of a queue's messages in s.
func storedBytes(s *store.Store) func(queue uint64) int64 {
	return func(queue uint64) int64 {
		if log := s.Find(queue); log != nil {
			return log.Bytes()
		}
		return 0
	}
}

// hasQuorum reports whether the node has a lease from a majority, or needs none.
func (n *Node) hasQuorum() bool {
	m := n.member.Load()
	return m == nil || m.Valid()
}
