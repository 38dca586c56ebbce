package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/long"
)

var (
	from      = flag.Uint64("from", firstSeed(), "the first seed")
	seeds     = flag.Uint64("seeds", long.Pick[uint64](12, 200), "the number of seeds")
	with      = flag.String("with", "", "workloads, faults, operations or a number of nodes; see newPlan")
	verbosity = flag.Int("log", 0, "1 prints all events and the nodes' logs, 2 also the traffic")
	replays   = flag.Uint64("replays", 1, "the number of seeds that TestReplay runs twice")
)

// firstSeed returns the number in the variable SIM_FROM, or else 1. CI derives it from the commit.
func firstSeed() uint64 {
	seed, _ := strconv.ParseUint(os.Getenv("SIM_FROM"), 10, 64)
	return max(seed, 1)
}

// TestSim runs seeds. In the simulator, which is this package with an overlay, it is the run of one seed.
func TestSim(t *testing.T) {
	if newProcess != nil {
		p, err := newPlan(*from, *with)
		must(t, err)
		const memoryMax = 6 << 30 // a node that spins would take all memory
		syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: memoryMax, Max: memoryMax})
		cryptotest.SetGlobalRandom(t, *from)
		synctest.Test(t, func(*testing.T) { simulate(p, *verbosity) })
	}
	runSeeds(t, *seeds, func(*testing.T, simulator, uint64, string) {})
}

// Two runs of a seed send the same bytes at the same times, also with other addresses in memory.
func TestReplay(t *testing.T) {
	runSeeds(t, *replays, func(t *testing.T, s simulator, seed uint64, first string) {
		if second, _ := s.run(t, seed, *with, "PADDING="+strings.Repeat("x", 100_000)); second != first {
			t.Errorf("%s%sfind the first difference with: %s LOG=2", first, second, command(seed, *with))
		}
	})
}

// runSeeds runs n seeds, which must pass. It calls also with the output of each.
func runSeeds(t *testing.T, n uint64, also func(t *testing.T, s simulator, seed uint64, out string)) {
	_, err := newPlan(*from, *with)
	must(t, err)
	s := build(t, nil)
	for seed := *from; seed < *from+max(n, 1); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p, _ := newPlan(seed, *with)
			out, passed := s.run(t, seed, *with)
			also(t, s, seed, out)
			if passed {
				t.Logf("%v\n%s", &p, out)
			} else {
				t.Errorf("%v\n%sreplay: %s", &p, out, command(seed, *with))
			}
		})
	}
}

// A plan has all that is asked for, or there is none.
func TestPlan(t *testing.T) {
	for seed := range uint64(100) {
		if p, err := newPlan(seed, "replace"); err != nil || !p.has("replace") {
			t.Errorf("seed %d: %v, %v", seed, &p, err)
		}
	}
	for _, with := range []string{"kafak", "2", "1,older", "nofaults,kill", "rot,replace"} {
		if p, err := newPlan(1, with); err == nil {
			t.Errorf("%s: %v", with, &p)
		}
	}
}

func command(seed uint64, with string) string {
	return strings.TrimSuffix(fmt.Sprintf("make sim SEED=%d WITH=%s", seed, with), " WITH=")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const root = "../.."

// A simulator is the path of the program that runs a seed.
type simulator string

// build builds the simulator. changed has the texts of further files for the overlay, by their paths from the root.
func build(t *testing.T, changed map[string]string) simulator {
	long.SkipIfShort(t)
	goTool := func(args ...string) {
		c := exec.Command("go", args...)
		c.Dir, c.Env = root, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", c, err, out)
		}
	}
	dir := t.TempDir()
	goTool("run", "./internal/test/replay", "-processes", dir)
	var overlay struct{ Replace map[string]string }
	list, program := filepath.Join(dir, "overlay.json"), filepath.Join(dir, "simulator")
	text, err := os.ReadFile(list)
	must(t, cmp.Or(err, json.Unmarshal(text, &overlay)))
	for file, text := range changed {
		overlay.Replace[file] = filepath.Join(dir, strconv.Itoa(len(overlay.Replace)))
		must(t, os.WriteFile(overlay.Replace[file], []byte(text), 0o600))
	}
	text, err = json.Marshal(overlay)
	must(t, cmp.Or(err, os.WriteFile(list, text, 0o600)))
	goTool("test", "-c", "-o", program, "-overlay", list, "-trimpath", "-vet=off", "-tags=checked", "-ldflags=-w",
		"./internal/sim")
	return simulator(program)
}

// run runs a seed in an empty folder, and returns its output.
func (s simulator) run(t *testing.T, seed uint64, with string, env ...string) (out string, passed bool) {
	dir, err := os.MkdirTemp(scratch(), "warren-sim-")
	must(t, err)
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // only a goroutine that spins takes as long
	defer cancel()
	c := exec.CommandContext(ctx, string(s), "-test.run=^TestSim$", fmt.Sprint("-from=", seed), "-with="+with,
		fmt.Sprint("-log=", *verbosity))
	c.Dir, c.Env = dir, append(env, "GOMAXPROCS=1", "GOGC=off", "TZ=UTC")
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGQUIT) }
	text, err := c.CombinedOutput()
	return string(text), err == nil
}

// scratch returns a folder in memory if there is one with enough room, because Badger really syncs. Otherwise it is "".
func scratch() string {
	if free, _ := machine.OS.Disk.FreeSpace("/dev/shm"); free > 1<<30 {
		return "/dev/shm"
	}
	return ""
}
