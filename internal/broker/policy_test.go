package broker

import (
	"testing"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// Earlier versions accepted a max-age of 0. Such a policy survives a start, from the log and from a snapshot.
func TestStoredPolicyThatIsNowRefused(t *testing.T) {
	d := &disk{dir: t.TempDir()}
	v, err := restarted(t, d).AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	p := policy.Policy{VHost: "/", Name: "old", ApplyTo: "all", Definition: map[string]any{"max-age": "0s"}}
	if v.SetPolicy(p, false) == nil {
		t.Error("a new policy with a max-age of 0 is accepted")
	}
	if err := v.setParameter(policyRecord(&p, parameter.Policy)); err != nil {
		t.Fatal(err)
	}
	if _, ok := restarted(t, d.killed(t)).find("/").Policy("old", false); !ok {
		t.Error("the policy is gone after a kill")
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if _, ok := restarted(t, d).find("/").Policy("old", false); !ok {
		t.Error("the policy is gone after a stop")
	}
}
