package torture

import (
	"flag"
	"fmt"
	"hash/fnv"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
)

var clusters = flag.Int("clusters", 8, "number of cells of the matrix of damage that run at the same time")

// A moment is the state of the cluster in which a node's files are damaged.
type moment string

const (
	running   moment = "running"
	stopped   moment = "stopped"    // the node has stopped cleanly, and the others go on
	allKilled moment = "all killed" // all nodes have got SIGKILL
)

var moments = []moment{running, stopped, allKilled}

// inCI matches the cells that run without -fault.
const inCI = "sealed segment: deleted: all killed|active segment: older version: running"

// TestDamage damages each kind of file in each way and at each moment, on one node of a new cluster. It prints the
// verdicts as a table in Markdown. The name of a cell is like "damage: extent: zeroed range: stopped".
func TestDamage(t *testing.T) {
	long.OnlyIn(t, "torture")
	chosen := regexp.MustCompile(inCI)
	if *only != "" {
		if *only != "." && !strings.Contains(*only, "damage") { // "kill" is not meant for the cells "all killed"
			t.Skip("-fault chooses no damage")
		}
		chosen = regexp.MustCompile(*only)
	}
	var (
		rows  [][]string
		cells sync.WaitGroup
		slots = make(chan struct{}, *clusters)
		began = time.Now()
		count int
	)
	for _, f := range fileKinds {
		for _, d := range f.damages {
			row, before := []string{f.name, d.name, "", "", ""}, count
			for i, m := range moments {
				name, verdict := fmt.Sprintf("damage: %s: %s: %s", f.name, d.name, m), &row[2+i]
				if m == running && f.folder && d == older {
					*verdict = "n/a" // nobody restores a folder under a running process
					continue
				}
				if !chosen.MatchString(name) {
					continue
				}
				count++
				slots <- struct{}{}
				cells.Go(func() { // ends with the cell
					defer func() { <-slots }()
					t.Run(name, func(t *testing.T) { runCell(t, name, f, d, m, verdict) })
				})
			}
			if count > before {
				rows = append(rows, row)
			}
		}
	}
	cells.Wait()
	if *only == "" || count == 0 {
		return
	}
	fmt.Printf("\nseed %d: %d cells in %v\n\n", *seed, count, time.Since(began).Round(time.Second))
	head := [][]string{{"file", "damage", string(running), string(stopped), string(allKilled)}}
	for _, row := range slices.Concat(head, [][]string{slices.Repeat([]string{"---"}, 5)}, rows) {
		fmt.Printf("| %s |\n", strings.Join(row, " | "))
	}
	fmt.Print(legend)
}

const legend = `
In each cell the damaged node leads some queues of each kind, and mirrors others.
repaired: the node has logged the damage, got in sync, led all its queues, and at last delivered everything alone.
silent: the same without a line in the log: the damage was overwritten in passing, or has left a valid earlier state.
restart: the process has ended, and was started again as by a service manager.
forget: the node has lost its identity, and an operator had to run forget_cluster_node. The command needs --force if
the only other copy of a queue has restarted too.
n/a: a folder is not restored under a running process. An extent never changes, so it has no older version.
`

// runCell runs a cell and sets its verdict, also after a failure.
func runCell(t *testing.T, name string, f *fileKind, d *damage, m moment, verdict *string) {
	own := fnv.New64()
	own.Write([]byte(name))
	*verdict = "skipped"
	c := &cell{scene: newHosts(t, name, *seed^own.Sum64()), file: f, damage: d, moment: m}
	defer func() {
		*verdict = strings.Join(c.verdict, ", ")
		if t.Failed() {
			*verdict = "**FAILED**"
			t.Logf("seed %d; the damaged node's log ends with\n%s", *seed, c.logTail())
		}
	}()
	c.run()
}
