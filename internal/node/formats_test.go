package node

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "node")
	g.Constants("calls", callSync, callNoSync, callRemoveNamesake, callReplier, callEndpoints, callProbe, callTime,
		callQuotas, callTakeover, callDigests)
	g.Text("files", damageFile, membershipFile, folderMoveFile, scrubFile, formerPrefix)
	formats.JSON[membership](g, "membership")
	formats.JSON[folderMove](g, "move of the folder")
	formats.JSON[streamEndpoints](g, "endpoints")
	formats.Check(g, "clocks", reading{steady: time.Unix(1, 2), wall: time.Unix(3, 4)}, (*reading).encode,
		func(b []byte) (reading, error) {
			r, ok := parseReading(b)
			return r, formats.OK(ok)
		})
}
