package broker

import (
	"sync/atomic"
	"testing"
)

// For the tests in package broker_test.

const HeaderMax = headerMax

var (
	Must       = must
	Code       = code
	Leaderless = leaderless
)

// WithUnsteadyLease returns the operator's access to a vhost on a member of a cluster, and a switch for its lease.
func WithUnsteadyLease(t *testing.T) (a Access, leaseLost *atomic.Bool) {
	u := &unsteady{member: newWorld(t).nodes[0]}
	u.b.opt.Cluster = u
	v, err := u.b.AddVHost("/")
	must(t, err)
	return Access{VHost: v, User: u.b.Users().Root("operator")}, &u.off
}
