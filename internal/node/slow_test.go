package node

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// watched gives a node ports for the metrics and the management API.
func watched(cfg *config.Config) {
	cfg.Prometheus.IP, cfg.Prometheus.Port = "127.0.0.1", "0"
	cfg.Management.IP, cfg.Management.Port = "127.0.0.1", "0"
}

// A slow mirror is named by the metrics and the API. Probes clear the alarm although no queue is used.
func TestSlowMirrorAlarm(t *testing.T) { bubble.Run(t, testSlowMirrorAlarm) }

func testSlowMirrorAlarm(t *testing.T) {
	if testing.Short() {
		t.Skip("the probation takes ten seconds")
	}
	nodes := two(t, watched)
	m, slow := nodes[0].member.Load(), nodes[1].member.Load().Self()
	for ; len(m.Lag.Slow()) == 0; time.Sleep(time.Millisecond) {
		m.Lag.Observe(m.Replicas.Now(), slow, time.Second, time.Millisecond)
	}
	awaitMetrics(t, nodes[0], "/metrics", `warren_slow_mirror{peer="1@test"} 1`, `warren_slow_mirror{peer="0@test"} 0`)
	awaitFinding(t, nodes[1], "slow_node", true)
	api := strings.Replace(nodes[1].address(t, "http"), "//", "//guest:guest@", 1) + "/api/"
	for path, want := range map[string]struct {
		status int
		text   string
	}{
		"health/checks/alarms":       {http.StatusServiceUnavailable, `[{"node":"1@test","resource":"slow_mirror"}]`},
		"health/checks/local-alarms": {http.StatusOK, ""},
		"nodes/0@test":               {http.StatusOK, `"slow_mirrors":["1@test"]`},
	} {
		if status, body := get(t, api+path); status != want.status || !strings.Contains(body, want.text) {
			t.Errorf("%s: %d %s, want %+v", path, status, body, want)
		}
	}
	awaitMetrics(t, nodes[0], "/metrics", `warren_slow_mirror{peer="1@test"} 0`)
	awaitFinding(t, nodes[1], "slow_node", false)
}
