package broker

import (
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// requireQuotas returns the client's error if o sets a quota, and the cluster does not allow quotas yet. A node of an
// earlier release would store the quota, and ignore it.
func (b *Broker) requireQuotas(o change) error {
	if b.gate.Allows(versions.Quotas) || !setsQuota(o) {
		return nil
	}
	return b.gate.Require(versions.Quotas)
}

func setsQuota(o change) bool {
	switch o := o.(type) {
	case *setLimit:
		return !o.clear && isVHostQuota(o.name)
	case *setParameter:
		return parameterHasQuota(o.r)
	case *setUsers:
		return slices.ContainsFunc(o.put, userHasQuota)
	case *importRestore:
		return setsQuota(&o.importSnapshot)
	case *importSnapshot:
		return slices.ContainsFunc(o.users, userHasQuota) || slices.ContainsFunc(o.parameters, parameterHasQuota)
	}
	return false
}

// isVHostQuota reports whether a limit of vhosts is unknown to the first release.
func isVHostQuota(name string) bool {
	return name != parameter.MaxConnections && name != parameter.MaxQueues
}

func userHasQuota(e auth.Entry) bool {
	u, _ := e.(auth.User)
	return slices.ContainsFunc(slices.Collect(maps.Keys(u.Limits)), parameter.IsRate)
}

func parameterHasQuota(r parameterRecord) bool {
	if r.Component != parameter.Limits { // see policyFeatures for policies
		return false
	}
	value, _ := term.Parse([]byte(r.Value)) // it is valid
	members, _ := value.(map[string]any)
	return slices.ContainsFunc(slices.Collect(maps.Keys(members)), isVHostQuota)
}
