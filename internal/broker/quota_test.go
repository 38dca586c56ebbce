package broker

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// Each way to set a quota waits for the cluster version, because an earlier release would ignore the quota.
func TestQuotasNeedClusterVersion(t *testing.T) {
	rate := map[string]any{parameter.MaxDeliverRate: int64(5)}
	var nobody parameter.Author
	imports := func(text string) func(*VHost) error {
		return func(v *VHost) error {
			doc, err := definitions.Parse([]byte(text))
			if err == nil {
				_, err = ImportFunc(v.broker, doc, "", true)
			}
			return err
		}
	}
	for name, set := range map[string]func(*VHost) error{
		"vhost": func(v *VHost) error { return v.SetLimit(parameter.MaxChannels, int64(5)) },
		"user":  func(v *VHost) error { return v.broker.Users().SetLimit("ann", "max-publish-rate", int64(5)) },
		"parameter": func(v *VHost) error {
			return v.SetParameter(parameter.Limits, parameter.LimitsName, rate, nobody)
		},
		"policy": func(v *VHost) error { return v.SetPolicy(policy.Policy{Name: "p", Definition: rate}, true) },

		"imported user": imports(`{"users": [{"name": "bob", "tags": [], "limits": {"max-publish-rate": 5}}]}`),
		"imported limit": imports(`{"parameters": [
			{"vhost": "/", "component": "vhost-limits", "name": "limits", "value": {"max-bytes": 5}}]}`),
	} {
		b := New(Options{})
		v, err := b.AddVHost("/")
		if err != nil || b.Users().PutUser(auth.User{Name: "ann"}) != nil {
			t.Fatal(err)
		}
		if err := set(v); err == nil || !strings.Contains(err.Error(), "needs cluster version 12") {
			t.Errorf("%s, before the upgrade: %v", name, err)
		}
		b.Gate().Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
		if err := set(v); err != nil {
			t.Errorf("%s, after the upgrade: %v", name, err)
		}
	}
}

func TestRateOfZeroIsRefused(t *testing.T) {
	v, _ := New(Options{}).AddVHost("/")
	err := v.SetLimit(parameter.MaxPublishRate, int64(0))
	if err == nil || !strings.Contains(err.Error(), "at least 1") {
		t.Errorf("the error is %v", err)
	}
}
