package node

import (
	"flag"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mutant"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A node whose clock is an hour slow finds the other node ahead.
func TestClocksDisagree(t *testing.T) { bubble.Run(t, testClocksDisagree) }

func testClocksDisagree(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a cluster")
	}
	nodes := two(t, watched)
	m := nodes[0].member.Load()
	metrics := nodes[0].address(t, "http/prometheus") + "/metrics"
	for late, page := time.Now().Add(5*time.Minute), ""; ; { // the node's own comparisons may come between
		m.CompareClocks(func() member.Reading {
			r := member.ReadClocks()
			return member.Reading{Steady: r.Steady, Wall: r.Wall.Add(-time.Hour - time.Minute)}
		})
		_, page = get(t, metrics)
		_, findings := get(t, doctorOf(t, nodes[0]))
		if strings.Contains(page, `warren_clock_skew_seconds{peer="1@test"} 36`) &&
			strings.Contains(findings, "The clock of node 1@test is 6") {
			break
		} else if time.Now().After(late) {
			t.Fatal(page)
		}
	}
	m.CompareClocks(member.ReadClocks)
	awaitMetrics(t, nodes[0], "/metrics", `warren_clock_skew_seconds{peer="1@test"} 0`)
	awaitFinding(t, nodes[0], "clock_skew", false)
}

func doctorOf(t *testing.T, n *Node) string {
	return strings.Replace(n.address(t, "http"), "//", "//guest:guest@", 1) + "/api/doctor"
}

// awaitFinding waits until the diagnosis has a finding of a check, or has none.
func awaitFinding(t *testing.T, n *Node, check string, want bool) {
	t.Helper()
	wait.Until(t, check, func() bool {
		_, body := get(t, doctorOf(t, n))
		return strings.Contains(body, `"check":"`+check+`"`) == want
	})
}

var jumps = flag.Bool("jumps", false, "build the tests with a wall clock that can be set, and let it jump")

// setWallClock makes time.Now wrong by the given time. It is nil except in the build of TestWallClockJumps.
var setWallClock func(time.Duration)

// TestWallClockJumps lets the wall clock of a process jump, and leaves that of the machine alone: it runs again in a
// build with a changed package time. That build takes a minute.
func TestWallClockJumps(t *testing.T) {
	if setWallClock == nil {
		if !*jumps {
			t.Skip("it needs -jumps")
		}
		root, err := exec.Command("go", "env", "GOROOT").Output()
		must(t, err)
		source := filepath.Join(strings.TrimSpace(string(root)), "src", "time", "time.go")
		run := mutant.Sources{}.
			Replace(t, source, "\nfunc Now() Time {\n\tsec, nsec, mono := runtimeNow()\n",
				"\nfunc Now() Time {\n\tsec, nsec, mono := runtimeNow()\n\tsec += Wrong\n").
			Replace(t, source, "\nfunc unixTime(", "\nvar Wrong int64\n\nfunc unixTime(").
			Replace(t, "clocks_test.go", "\nvar setWallClock func(time.Duration)\n",
				"\nvar setWallClock = func(d time.Duration) { time.Wrong = int64(d / time.Second) }\n").
			Build(t)
		if failure := run("-test.run", "^TestWallClockJumps$"); failure != "" {
			t.Fatal(failure)
		}
		return
	}
	n, _ := begin(t, monitored(t))
	ch := dial(t, n)
	declare := func(name string, args client.Table) {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		must(t, err)
	}
	receive := func(queue string) {
		t.Helper()
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		must(t, err)
		select {
		case _, open := <-deliveries:
			if !open {
				t.Fatalf("the channel is closed at %s", queue)
			}
		case <-time.After(time.Minute):
			t.Fatalf("%s has no message", queue)
		}
	}
	const halfHour = 30 * 60_000
	declare("fresh", client.Table{"x-message-ttl": halfHour, "x-expires": halfHour})
	declare("unacked", nil)
	declare("dead", nil)
	declare("brief", client.Table{"x-message-ttl": 2000, "x-dead-letter-exchange": "",
		"x-dead-letter-routing-key": "dead"})
	publish := func(queue string) {
		must(t, ch.Publish("", queue, false, false, client.Publishing{}))
		_, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		must(t, err)
	}
	publish("fresh")
	publish("unacked")
	receive("unacked")

	setWallClock(2 * time.Hour)
	publish("brief")
	setWallClock(time.Hour)
	receive("dead") // meanwhile the consumer timeout is checked
	receive("fresh")
}
