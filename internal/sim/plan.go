package sim

import (
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/sim/workload"
)

// A plan is what a seed has chosen. A run draws the details, such as the times and the victims.
type plan struct {
	seed                          uint64
	nodes                         int
	ram                           bool // the second node is a RAM node
	outage                        bool // after the faults one node stays down
	workloads, faults, operations []string
	faultMax                      time.Duration // the longest fault, and the longest time between two
	length                        time.Duration // of the phase with the faults

	settings    []string // as in warren.conf
	segmentSize int64    // bytes
	syncTime    time.Duration
	stallMax    time.Duration // for which a single goroutine may not run while there are faults
}

// newPlan chooses few kinds of each thing, so that these meet often. with is a list with commas. The workloads, faults
// or operations that it names take the place of the chosen ones, and a number is that of the nodes. With "ram" one
// is a RAM node, and with "outage" one stays down. With "nofaults" only the leaders move.
func newPlan(seed uint64, with string) (plan, error) {
	rng := rand.New(rand.NewPCG(seed, 77))
	wanted := strings.FieldsFunc(with, func(r rune) bool { return r == ',' })
	for range 1000 {
		p := drawPlan(seed, rng, wanted)
		has := slices.Concat(p.workloads, p.faults, p.operations, []string{strconv.Itoa(p.nodes), noFaults})
		if p.ram {
			has = append(has, "ram")
		}
		if p.outage {
			has = append(has, "outage")
		}
		if !slices.ContainsFunc(wanted, func(name string) bool { return !slices.Contains(has, name) }) {
			return p, nil
		}
	}
	if len(wanted) == 1 {
		return plan{}, fmt.Errorf("%q is unknown: see docs/design/simulation.md", with)
	}
	for _, name := range wanted {
		if _, err := newPlan(seed, name); err != nil {
			return plan{}, err
		}
	}
	return plan{}, fmt.Errorf("no plan has all of %q: see docs/design/simulation.md", with)
}

const noFaults = "nofaults"

// drawPlan returns a plan inside the fault model, which may lack some of wanted.
func drawPlan(seed uint64, rng *rand.Rand, wanted []string) plan {
	choose := func(all iter.Seq[string], n int) []string {
		names := slices.Sorted(all)
		rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		named := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return !slices.Contains(wanted, name)
		})
		if len(named) > 0 {
			return named
		}
		return names[:n]
	}
	workloads := maps.Clone(workload.All)
	maps.DeleteFunc(workloads, func(name string, _ func(*workload.Env)) bool {
		return workload.Needs[name] != "" && !hasProtocol(workload.Needs[name])
	})
	of := func(choices ...int) int { return choices[rng.IntN(len(choices))] }
	p := plan{
		seed:       seed,
		workloads:  choose(maps.Keys(workloads), of(2, 3, 4)),
		faults:     choose(maps.Keys(faults), of(0, 1, 2, 2, 3, 3, 4, 4, 6, 8)),
		operations: choose(maps.Keys(operations), of(0, 1, 2)),
		length:     time.Duration(of(20, 30, 40)) * time.Second,
		faultMax:   time.Duration(of(3, 15, 15)) * time.Second,
		settings: []string{
			fmt.Sprint("warren.cache_bytes=", of(16<<10, 64<<20)),
			fmt.Sprint("warren.commit_delay=", of(0, 0, 2)),
		},
		segmentSize: int64(of(64<<10, 256<<10, 1<<20)),
		syncTime:    time.Duration(of(1, 5, 20)) * time.Millisecond,
		stallMax:    time.Duration(of(0, 0, 2, 20, 300)) * time.Millisecond,
	}
	p.nodes, _ = strconv.Atoi(choose(strings.FieldsSeq("1 3 3 3 3 3 3 5"), 1)[0])
	p.ram = rng.IntN(4) == 0
	p.outage = rng.IntN(5) == 0
	if slices.Contains(wanted, noFaults) {
		p.faults, p.operations, p.outage = nil, nil, slices.Contains(wanted, "outage")
	}
	if len(p.faults) == 0 && !slices.Contains(p.operations, "move") {
		p.operations = append(p.operations, "move")
	}
	p.keepToFaultModel()
	return p
}

// keepToFaultModel drops what Warren does not promise to survive or to report: see docs/design/reliability.md.
func (p *plan) keepToFaultModel() {
	drop := func(names ...string) {
		listed := func(name string) bool { return slices.Contains(names, name) }
		p.faults, p.operations = slices.DeleteFunc(p.faults, listed), slices.DeleteFunc(p.operations, listed)
	}
	if p.nodes == 1 {
		drop("rot", "lose", "older", "cut", "oneway", "delay", "move", "rebalance", "replace")
	}
	p.ram = p.ram && p.nodes > 1 && !p.damages()
	// Only a cluster whose other nodes are sound, and stay up, promises to do without a node.
	p.outage = p.outage && p.nodes > 1 && !p.damages() && !p.has("drain", "backup", "replace", "upgrade")
	if p.damages() {
		drop("replace")
	}
	if p.nodes == 1 && p.damages() { // the checks of a loss need a node that stops cleanly, and answers all else
		p.faults, p.operations = []string{"flip"}, nil
	}
}

// has reports whether the plan has any of these faults and operations.
func (p *plan) has(names ...string) bool {
	return slices.ContainsFunc(slices.Concat(p.faults, p.operations), func(name string) bool {
		return slices.Contains(names, name)
	})
}

func (p *plan) damages() bool { return p.has(damaging...) }

func (p *plan) String() string {
	nodes := fmt.Sprint(p.nodes)
	if p.ram {
		nodes += " (n2 is a RAM node)"
	}
	if p.outage {
		nodes += " (one stays down)"
	}
	return fmt.Sprintf("nodes %s, workloads %v, faults %v, operations %v", nodes, p.workloads, p.faults, p.operations)
}
