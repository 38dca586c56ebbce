package exchange

import (
	"maps"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "exchange")
	// A node that lacks a type applies the same definitions differently.
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		g.Text("type", name)
	}
}
