package node

import "testing"

// An operator may turn transactional messages off because some already wait. These must not be stuck for ever.
func TestDecisionAfterSwitchingOff(t *testing.T) {
	cfg := settings(t)
	n, stop := begin(t, cfg)
	c := newTxClient(t, dial(t, n), "")
	c.declare("q", nil)
	c.half("q", "A1")
	stop()
	cfg.TransactionalMessages = false
	n, _ = begin(t, cfg)
	c = newTxClient(t, dial(t, n), "")
	c.half("q", "B1")
	must(t, operator(t, n).Post(t.Context(), "/transactions/%2F/A", map[string]string{"decision": "commit"}, nil))
	for _, want := range []string{"B1", "A1"} {
		if d := c.next("q"); string(d.Body) != want {
			t.Errorf("got %s, want %s", d.Body, want)
		}
	}
}
