package member

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/node/directory"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "member")
	g.Constants("call for announcements", callAnnounce)
	g.Constants("calls", callSync, callNoSync, callRemoveNamesake, callReplier, callEndpoints, callProbe, callTime,
		callQuotas, callTakeover, callDigests)
	formats.JSON[directory.Endpoints](g, "endpoints")
	formats.Check(g, "clocks", Reading{Steady: time.Unix(1, 2), Wall: time.Unix(3, 4)}, (*Reading).encode,
		func(b []byte) (Reading, error) {
			r, ok := parseReading(b)
			return r, formats.OK(ok)
		})
}
