package trace

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "trace")
	formats.JSON[Message](g, "message")
}
