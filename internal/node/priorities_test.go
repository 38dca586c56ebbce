package node

import (
	"archive/zip"
	"os"
	"testing"

	"github.com/warrenmq/warren/internal/logging"
)

// Earlier builds had a log for each priority of a queue. The messages of such logs are delivered in the same order,
// once each, and again after another restart if they were not consumed.
//
// The folder in testdata is of commit cc9d76c, in which a queue with x-max-priority 9 and one without got m1 to
// m7 with the priorities 5, 0, 9, 5, 12, 1 and 0. A client took m3 from the first and held m5 when the broker
// stopped.
func TestLogsOfPriorities(t *testing.T) {
	old, err := zip.OpenReader("testdata/priorities.zip")
	must(t, err)
	defer old.Close()
	cfg := local(t.TempDir())
	must(t, os.CopyFS(cfg.DataDir, old))
	for round := range 2 {
		n, err := Start(t.Context(), cfg, logging.New())
		must(t, err)
		ch := dial(t, n)
		for queue, bodies := range map[string][]string{
			"priorities": {"m5", "m1", "m4", "m6", "m2", "m7"},
			"plain":      {"m1", "m2", "m3", "m4", "m5", "m6", "m7"},
		} {
			for _, want := range bodies {
				m, ok, err := ch.Get(queue, false)
				if err != nil || !ok || string(m.Body) != want {
					t.Errorf("%s has %q, %v, %v; want %s", queue, m.Body, ok, err, want)
				}
				if held := want == "m5"; round == 0 && queue == "priorities" && m.Redelivered != held {
					t.Errorf("%s is marked as redelivered: %v, want %v", want, m.Redelivered, held)
				}
			}
			if m, ok, err := ch.Get(queue, false); ok || err != nil {
				t.Errorf("%s has %q too, %v", queue, m.Body, err)
			}
		}
		n.Close()
	}
}
