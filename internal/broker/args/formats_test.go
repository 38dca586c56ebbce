package args

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "arguments")
	// A node that lacks an argument applies the same definitions differently.
	for _, a := range queueArguments {
		g.Text(a.name, "queue types", fmt.Sprintf("%b", a.types))
	}
}
