package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/program"
)

// TestMain lets the test's program be a yardstick, as the bench's is.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && slices.Contains(yardsticks, os.Args[1]) {
		main()
	}
	long.ExitIfShort()
	m.Run()
}

// TestProtocolCases runs the cases of the stream protocol with a small load, and checks that each row has a figure. The
// load is larger than the window and, with 1 KiB, has more chunks than a reader has credit.
func TestProtocolCases(t *testing.T) {
	dir := t.TempDir()
	bin := program.Warren.Plain().Path(t)
	warren, err := newWarren(t.Context(), warrenName, filepath.Join(dir, "warren"), 0, bin)
	if err != nil {
		t.Fatal(err)
	}
	floor, err := newYardstick(sendfileName, filepath.Join(dir, sendfileName), 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, addr := range []*string{&warren.addr, &warren.tlsAddr, &warren.streamAddr, &floor.addr} {
		*addr = freeport.Addr()
	}
	tab := &table{brokers: []*broker{warren, floor}}
	for _, c := range protocolCases {
		for _, b := range tab.brokers {
			if err := turn(t.Context(), tab, 0, c, b, options{backlog: 21_000}); err != nil || tab.faults != nil {
				t.Fatal(err, tab.faults)
			}
		}
		for i, r := range c.rows {
			if tab.figures[cell{c.name, i, warrenName}][0].value <= 0 {
				t.Errorf("%s: no figure", r.title(c.name))
			}
			if r.unit == cpuMsPerMillion && !c.setup.tls && len(tab.ratios(c.name, i, sendfileName)) == 0 {
				t.Errorf("%s: no figure of the yardstick", r.title(c.name))
			}
		}
	}
}
