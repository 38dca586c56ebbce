package quota

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "quota")
	g.Constants("tenants", VHost, User, queue)
	g.Constants("objects", Connection, Channel, objects)
	g.Constants("rates", publishRate, publishBytesRate, deliverRate, rates)
	formats.JSON[request](g, "request")
	formats.JSON[[]use](g, "answer")
}
