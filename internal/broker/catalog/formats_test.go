package catalog

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "catalog")
	g.Constants("kinds", KindQueue, KindStream, KindSubscription, KindDelayed, KindIDs, KindTransactions, "mqtt",
		"kafka", KindPartition(1, 2))
	g.Constants("states", Defined, Quarantined, Divergent, Transient, Deleted, Highest)
	formats.Check(g, "line", Entry{Owner: Owner{Kind: KindQueue, VHost: "a vhost", Name: "\"ü\"\n"}, State: Defined},
		func(e *Entry) []byte { return appendLine(nil, 17, *e) },
		func(b []byte) (Entry, error) {
			log, e, ok := parseLine(string(b))
			return e, formats.OK(ok && log == 17)
		})
}
