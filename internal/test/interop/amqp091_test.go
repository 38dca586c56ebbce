package interop

import (
	"bufio"
	"encoding/json"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
)

const (
	amqp091Version = "v1.17.0"
	amqp091Timeout = 6 * time.Minute
	amqp091Least   = 200 // minimum of passed tests, so that a build that leaves out tests does not count as a success
)

// reasons for leaving out tests of amqp091-go
const (
	closesBlocked = "expects that a connection cannot be closed while it is blocked, as in RabbitMQ; with Warren it can"
	losesReply    = "hangs about once in a hundred runs: " +
		"the library misses a channel.close that arrives before it waits for one"
	opensMany = "opens 80,000 channels, for a counter of the library's own: " +
		"minutes with the race detector, on a busy machine more than all tests have"
	timesItself = "uses no broker but a pipe to a simulated one, and gives it one millisecond, " +
		"which a busy machine exceeds"
)

var amqp091Skipped = map[string]string{
	"TestConnectionRecoverySkipAndContinueNoInfiniteLoop": losesReply,
	"TestNotifyClosesAllChansAfterConnectionClose":        timesItself,
	"TestChannelCounterShouldNotPanicIssue136":            opensMany,
	"TestConnection_Close_WhenMemoryAlarmIsActive":        closesBlocked,
}

// amqp091Recovery are the tests that close their connections through the management API, at an address that cannot be
// configured.
const (
	amqp091Recovery = "Test(Connection|Channel)Recovery"
	recoveryAPI     = "127.0.0.1:15672"
	recoveryLeast   = 17
)

// runOwnSuite runs the tests of amqp091-go unchanged.
func runOwnSuite(t *testing.T, addr string) {
	runAMQP091(t, addr, amqp091Least, "", leftOut(amqp091Recovery+".*"))
}

// runRecoverySuite runs those of them that need the management API, with a broker of their own.
func runRecoverySuite(t *testing.T) {
	long.OnlyIn(t, "interop")
	if os.Getenv("WARREN_INTEROP_ADDR") != "" {
		t.Skip("the broker's management API is not known to be at " + recoveryAPI)
	}
	l, err := net.Listen("tcp", recoveryAPI)
	if err != nil {
		t.Skipf("needs the address %s to be free: %v", recoveryAPI, err)
	}
	l.Close()
	addr := startBroker(t, "WARREN_MANAGEMENT__TCP__IP=127.0.0.1", "WARREN_MANAGEMENT__TCP__PORT=15672")
	runAMQP091(t, addr, recoveryLeast, amqp091Recovery, leftOut())
}

// leftOut returns the tests that runAMQP091 leaves out, and more, as a list of patterns.
func leftOut(more ...string) []string {
	return append(more, slices.Sorted(maps.Keys(amqp091Skipped))...)
}

// An outcome is the results of tests of amqp091-go.
type outcome struct {
	started, passed, skipped, failed []string
	output                           map[string]*strings.Builder // by test; "" is the package's output
	stderr                           string
	err                              error
}

// runAMQP091 runs the tests of amqp091-go whose names begin with only, of which at least least have to pass. Many of
// them wait one second for things that can take longer on a busy machine: tests that fail are tried again.
func runAMQP091(t *testing.T, addr string, least int, only string, without []string) {
	dir := cached(t, "amqp091-go", amqp091Version, func(dir string) { unpackModule(t, dir) })
	// With -trimpath, as in the Makefile, the standard library is not compiled again.
	env := []string{"AMQP_URL=amqp://guest:guest@" + addr + "/", "GOWORK=off", "GOFLAGS=-trimpath", "CGO_ENABLED=0"}
	o := testAMQP091(dir, env, only, without)
	if o.err != nil {
		t.Logf("again, because of %v: %q failed, %d of %d have ended",
			o.err, o.failed, len(o.passed)+len(o.skipped)+len(o.failed), len(o.started))
		first := o
		o = testAMQP091(dir, env, only, slices.Concat(without, first.passed, first.skipped))
		o.passed, o.skipped = append(first.passed, o.passed...), append(first.skipped, o.skipped...)
	}
	for _, test := range o.failed {
		t.Run(test, func(t *testing.T) { t.Error(lastLines(o.output[test].String(), 40)) })
	}
	ended := slices.Concat(o.passed, o.skipped, o.failed)
	for _, test := range o.started {
		if !slices.Contains(ended, test) { // ended by the timeout; its output ends with the stacks of all goroutines
			t.Run(test, func(t *testing.T) { t.Errorf("did not end\n%s", o.output[test]) })
		}
	}
	if o.err != nil {
		t.Errorf("go test: %v\n%s\n%s", o.err, o.output[""], lastLines(o.stderr, 20))
	}
	if len(o.passed) < least {
		t.Errorf("%d tests passed, want at least %d", len(o.passed), least)
	}
	t.Logf("amqp091-go %s: %d tests passed, %d failed, %d skipped themselves %q, %d left out",
		amqp091Version, len(o.passed), len(o.failed), len(o.skipped), o.skipped, len(amqp091Skipped))
}

// testAMQP091 runs the tests once.
func testAMQP091(dir string, env []string, only string, without []string) (o outcome) {
	argv := []string{
		"go", "test", "-json", "-vet=off", "-tags", "integration", "-count=1",
		"-timeout", amqp091Timeout.String(), "-run", "^" + only, "-skip", "^(" + strings.Join(without, "|") + ")$", ".",
	}
	var stdout string
	stdout, o.stderr, o.err = run(filepath.Join(dir, "src"), amqp091Timeout+time.Minute, env, argv)
	o.output = map[string]*strings.Builder{"": {}}
	lines := bufio.NewScanner(strings.NewReader(stdout))
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var ev struct{ Action, Test, Output string }
		if json.Unmarshal(lines.Bytes(), &ev) != nil {
			continue
		}
		test, _, sub := strings.Cut(ev.Test, "/")
		switch {
		case ev.Action == "output" || ev.Action == "build-output":
			if o.output[test] == nil {
				o.output[test] = new(strings.Builder)
			}
			o.output[test].WriteString(ev.Output)
		case sub || test == "":
		case ev.Action == "run":
			o.started = append(o.started, test)
		case ev.Action == "pass":
			o.passed = append(o.passed, test)
		case ev.Action == "skip":
			o.skipped = append(o.skipped, test)
		case ev.Action == "fail":
			o.failed = append(o.failed, test)
		}
	}
	return o
}

// unpackModule copies the module's source from the module cache, which is read-only, to dir/src.
func unpackModule(t *testing.T, dir string) {
	// outside Warren's module, because the dependencies differ
	name, outside := "github.com/rabbitmq/amqp091-go@"+amqp091Version, t.TempDir()
	must(t, outside, "go", "mod", "download", name)
	download := exec.Command("go", "mod", "download", "-json", name)
	download.Dir = outside
	out, err := download.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", download, err, out)
	}
	var module struct{ Dir string }
	if err := json.Unmarshal(out, &module); err != nil {
		t.Fatal(err)
	}
	src := filepath.Join(dir, "src")
	if err := os.CopyFS(src, os.DirFS(module.Dir)); err != nil {
		t.Fatal(err)
	}
	must(t, src, "go", "mod", "download")
}
