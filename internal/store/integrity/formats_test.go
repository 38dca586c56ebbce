package integrity

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "integrity")
	formats.JSON[[]savedEntry](g, "record of damage")
	formats.JSON[CheckProgress](g, "progress of a check")
}
