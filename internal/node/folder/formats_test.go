package folder

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "folder")
	g.Text("files", DamageFile, MembershipFile, folderMoveFile, ScrubFile, formerPrefix)
	formats.JSON[Membership](g, "membership")
	formats.JSON[folderMove](g, "move of the folder")
}
