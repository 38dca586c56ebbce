package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/warrentest"
)

func TestConversionAwaitsReplicas(t *testing.T) {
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
}
