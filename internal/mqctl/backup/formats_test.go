package backup

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "backup")
	g.Text("format and folder", Format, manifestFolder)
	formats.JSON[Manifest](g, "manifest")
}
