package node

import (
	"math"
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// The salvaged records begin after a cut. Their carriers have old values, which would replace newer values.
func TestSalvagedBaseWaitsForTheOperator(t *testing.T) {
	source := start(t, settings(t))
	deposit(t, source, "prices", asCompacted)
	awaitCompaction(t, source, "prices", "old")
	v, err := source.broker.VHost("/")
	must(t, err)
	read := make(chan []store.Message, 1)
	log := source.store.Queue(v.LogsOf("prices")[0])
	log.Read(1, math.MaxInt64, 1<<20, func(list []store.Message, _ error) { read <- list })

	cfg := settings(t)
	clustered(cfg) // a single node does not know its queues by their numbers
	n := start(t, cfg)
	deposit(t, n, "prices", asCompacted, "new")
	v, err = n.broker.VHost("/")
	must(t, err)
	must(t, n.broker.Salvage(mirror.GroupID(v.LogsOf("prices")[0]), false, once(<-read)))
	list := n.broker.Quarantined()
	if len(list) != 1 || !list[0].InDoubt {
		holds(t, n, "prices", "new", "old")
		t.Fatal("the old value follows the new value")
	}
	holds(t, n, "prices", "new")
	deposit(t, n, "saved", nil)
	_, err = n.broker.RestoreQuarantined(t.Context(), list[0].ID, "/", "saved")
	must(t, err)
	holds(t, n, "saved", "old")
}
