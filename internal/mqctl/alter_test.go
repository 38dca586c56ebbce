package mqctl

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/warrentest"
)

func TestCommandsAwaitReplicas(t *testing.T) {
	long.SkipIfShort(t)
	cluster := warrentest.Start(t, warrentest.Nodes(3))
	login := " --username=guest --password=guest --url=" + cluster.ManagementURL()
	run := func(line string) string {
		t.Helper()
		out, errs, status := mqctl(t, "mqctl", nil, "", strings.Fields(line+login)...)
		if status != 0 {
			t.Fatalf("%s ends with %d and prints\n%s%s", line, status, out, errs)
		}
		return out
	}
	run("declare queue name=orders durable=true")
	run(`publish routing_key=orders properties={"delivery_mode":2} payload=` + strings.Repeat("x", 1<<20))
	run("convert_queue orders quorum")
	var queues []struct {
		Members []string
		Behind  int `json:"mirrors_behind"`
	}
	got := run("list queues members mirrors_behind --format raw_json")
	if err := json.Unmarshal([]byte(got), &queues); err != nil || len(queues[0].Members) != 3 || queues[0].Behind > 0 {
		t.Errorf("the replicas are not in sync: %s (%v)", got, err)
	}

	run("declare queue name=manual durable=true")
	for range 10 {
		run(`publish routing_key=manual properties={"delivery_mode":2} payload=` + strings.Repeat("x", 1<<20))
	}
	run(`set_policy manual ^manual$ {"ha-mode":"all","ha-sync-mode":"manual"}`)
	run("sync_queue manual")
	got = run("list_queues name synchronised_slave_pids")
	_, mirrors, _ := strings.Cut(got, "manual")
	mirrors, _, _ = strings.Cut(mirrors, "\n")
	if strings.Count(mirrors, "warren") != 2 {
		t.Errorf("the mirrors are not in sync: %s", got)
	}
}
