package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/program"
)

// TestEverydayCases makes one step of the loads of AMQP, whose protocol no build lacks.
func TestEverydayCases(t *testing.T) {
	warren, err := newWarren(t.Context(), warrenName, filepath.Join(t.TempDir(), "warren"), 0,
		program.Warren.Plain().Path(t))
	if err != nil {
		t.Fatal(err)
	}
	warren.addr = freeport.Addr()
	defer warren.stopAll()
	tab, all := &table{brokers: []*broker{warren}}, everydayCases()
	for _, c := range all {
		if c.cluster || !strings.HasPrefix(c.name, "everyday-amqp") {
			continue
		}
		if err := turn(t.Context(), tab, 0, c, warren, options{}); err != nil || tab.faults != nil {
			t.Fatal(err, tab.faults)
		}
		if tab.figures[cell{c.name, 0, warrenName}][0].rate <= 0 {
			t.Errorf("%s: no figure", c.name)
		}
	}
	for _, name := range checkedLoads {
		if !slices.ContainsFunc(all, func(c benchCase) bool { return c.name == name }) {
			t.Errorf("there is no case %s", name)
		}
	}
}
