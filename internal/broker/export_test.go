package broker

import (
	"sync/atomic"
	"testing"

	"github.com/warrenmq/warren/internal/definitions"
)

// For the tests in package broker_test.

var (
	Must       = must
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

// Set by package broker_test, because these tests cannot import the packages above broker.
var (
	ImportFunc      func(b *Broker, doc *definitions.Document, user string, strict bool) ([]error, error)
	ImportIntoFunc  func(v *VHost, doc *definitions.Document, user string, strict bool) ([]error, error)
	RefusedFunc     func(*Broker, *definitions.Document) ([]error, error) // by a review
	ExportVHostFunc func(*VHost) *definitions.Document
	CommitFunc      func(s *Sender, publishes []Publishing, stop <-chan struct{}) error
	PropagateFunc   func(b *Broker, stop <-chan struct{})
	ExportFunc      func(*Broker) *definitions.Document
)

func parse(t testing.TB, data string) *definitions.Document {
	t.Helper()
	doc, err := definitions.Parse([]byte(data))
	if err != nil {
		t.Fatal(err)
	}
	return doc
}
