package policy

import (
	"maps"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "policy")
	// A node that lacks a key applies the same definitions differently.
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		g.Text(name, "for operators", keys[name].operator)
	}
}
