package diagnosis_test

import (
	"slices"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// The protocol of this test finds a fault in each vhost called examined.
func init() {
	i := slices.IndexFunc(diagnosis.Checks, func(c *diagnosis.Check) bool { return c.Name == "stream_lag" })
	examine := func(x diagnosis.Examination) {
		if x.VHost.Name == "examined" {
			x.Report(diagnosis.Checks[i], time.Time{}, diagnosis.Finding{
				Problem: "A group is behind.", Cause: "It is slow.", Remedy: "Add members.",
				Commands: []string{"mqctl list_queues"},
			})
		}
	}
	plugin.Register(&plugin.Plugin{
		Name: "examiner", Start: func(plugin.Node) plugin.Server { return plugin.Server{} },
		Diagnosis: diagnosis.Extension{Examine: examine},
	})
}

func TestFindingOfAProtocol(t *testing.T) { bubble.Run(t, testFindingOfAProtocol) }

func testFindingOfAProtocol(t *testing.T) {
	s := start(t)
	s.put("/vhosts/examined", object{})
	s.finds("stream_lag", nil, "A group is behind.")
	s.shows(s.api, "/doctor/examined", "stream_lag", "A group is behind.")
}
