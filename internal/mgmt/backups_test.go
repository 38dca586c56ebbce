package mgmt_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/backups/schedule"
	"github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// awaitRuns waits until a cluster has ended some runs, and returns the node and the state of each.
func (h *host) awaitRuns(count int) string {
	h.t.Helper()
	var runs []schedule.Run
	wait.Until(h.t, "the runs end", func() bool {
		runs = parse[[]schedule.Run](h.t, h.must(200, "GET", "/api/warren/backup-runs?sort=began", "").body)
		return len(runs) >= count && !slices.ContainsFunc(runs, func(r schedule.Run) bool { return r.Ended == 0 })
	})
	var all []string
	for _, r := range runs {
		all = append(all, r.Node+" "+string(r.State))
	}
	return strings.Join(all, ", ")
}

// One node makes each backup. The next node replaces a node that fails or is down.
func TestScheduledBackups(t *testing.T) { bubble.Run(t, testScheduledBackups) }

func testScheduledBackups(t *testing.T) {
	location, key := t.TempDir(), filepath.Join(t.TempDir(), "key")
	hosts := three(t, func(cfg *config.Config) {
		cfg.Backup = config.Backup{Location: location, Schedule: "*/2 * * * *", KeepLast: 2}
		cfg.Doctor.IgnoredQueues = "orders"
		if cfg.NodeName == "0@test" {
			cfg.Backup.KeyFile = key // which does not exist
		}
	})
	h := hosts[2]
	h.must(201, "PUT", "/api/queues/%2F/orders", `{"durable": true}`)
	h.must(200, "POST", "/api/exchanges/%2F/amq.default/publish",
		`{"routing_key": "orders", "payload": "rye", "payload_encoding": "string", "properties": {"delivery_mode": 2}}`)
	afterNextTurns := func(runs int, want string) {
		t.Helper()
		time.Sleep(time.Until(h.node.Settings().Backup.Next(time.Now())) + 45*time.Second)
		if got := h.awaitRuns(runs); got != want {
			t.Fatalf("the runs are %s, want %s", got, want)
		}
	}
	afterNextTurns(2, "0@test failed, 1@test complete")
	h.awaits("/api/warren/backup-runs", "warren.backup.key_file", `"messages":1`)
	h.awaits("/api/warren/backup-schedules", `"last_success":`, `"next":`)
	h.awaits("/api/doctor", `"status":"ok"`) // another node has made the backup

	h.addReader(".*", ".*", ".*")
	h.forbids("GET /api/warren/backup-runs", "POST /api/warren/backup-runs/2@test")
	h.must(404, "POST", "/api/warren/backup-runs/3@test", "")
	h.must(204, "POST", "/api/warren/backup-runs/0@test", "")
	h.awaits("/api/doctor", "backup_failed", "warren.backup.key_file")

	hosts[0].node.Close()
	afterNextTurns(2, "1@test complete, 1@test complete")
	h.must(204, "POST", "/api/warren/backup-runs/2@test", "")
	h.awaitRuns(3)
	repository, err := backup.Open(location, nil)
	if err != nil {
		t.Fatal(err)
	}
	if ids, err := repository.IDs(t.Context()); len(ids) != 2 {
		t.Errorf("the location has %v (%v), want the last two", ids, err)
	}
}
