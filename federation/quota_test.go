package federation_test

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestQuotas checks that the quotas of its vhost hold a link back, and that the link loses no message by that.
func TestQuotas(t *testing.T) {
	t.Parallel()
	up, down := linktest.Start(t, "up"), linktest.Start(t, "down")
	limit := func(name string, value int) {
		down.Must(down.API.Put(t.Context(), linktest.Path("vhost-limits", down.VHost, name), object{"value": value}))
		wait.Until(t, name+" applies", func() bool {
			var all []struct{ Used map[string]int }
			down.Must(down.API.Get(t.Context(), linktest.Path("vhost-limits", down.VHost)+"?used=true", &all))
			_, ok := all[0].Used[name]
			return ok == (value >= 0)
		})
	}
	queue(down, "here", "k")
	upstream(down, "u", object{"uri": up.URI})
	federate(down, "^x$", all)
	routes(up, down, "k")

	const n = 100
	limit("max-bytes", 0)
	up.Put("x", "k", 0, n)
	wait.Until(t, "the link is blocked", func() bool { return links(down)[0]["blocked_status"] == "blocked" })
	if ready := down.Ready("here"); ready != 0 {
		t.Errorf("the full vhost has taken %d messages", ready)
	}
	limit("max-bytes", -1)
	down.Arrived("here", n)

	limit("max-publish-rate", 1)
	up.Put("x", "k", n, n)
	wait.Until(t, "the link is throttled", func() bool {
		var connections []object
		down.Must(down.API.Get(t.Context(), "/connections", &connections))
		return slices.ContainsFunc(connections, func(c object) bool { return c["state"] == "throttled" })
	})
	limit("max-publish-rate", -1)
	down.Arrived("here", n)
}
