package torture

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
)

var (
	only = flag.String("fault", "", "run the long form, with the faults whose names this regular expression matches")
	seed = flag.Uint64("seed", 0, "of the long form; 0: a new one")
	logs = flag.String("logs", "", "folder for the nodes' logs; without it only those of a failure are kept")
	pace = flag.Duration("pace", 10*time.Millisecond,
		"between two messages of a publisher, of which each node has one for each queue")
)

// TestFaults kills a leader, cuts a node off, and then resets all links. With -fault it runs the faults of the tables.
func TestFaults(t *testing.T) {
	needs.AllProtocols(t)
	if *only == "" {
		f := fault{name: "short", queues: 2}
		s := newScene(t, &f, rand.Uint64())
		i := s.leader("q1")
		s.kill(i)
		s.progress(20)
		s.heal()
		s.start(i)
		s.recover()
		i = s.leader("q2")
		s.ill(i)
		s.cut(s.around(i)...)
		s.progress(100) // now the others serve both queues
		s.crowd.record.judge(i)
		s.progress(20)
		s.heal()
		s.cut()
		s.recover()
		s.interrupt(1, s.reset, func() []way { return allWays })
		s.recover()
		s.finish()
		return
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "fault\tconfirmed\tlongest without a confirm: queues\tstreams\twhole again after\t")
	for _, f := range slices.Concat(faults, streamFaults) {
		if !regexp.MustCompile(*only).MatchString(f.name) {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			s := newScene(t, &f, *seed)
			defer func() { // also after a failure
				r := s.crowd.record
				_, _, confirmed, _ := r.sums()
				verdict := ""
				if t.Failed() {
					verdict = "FAILED"
				}
				ofQueues, ofStreams := r.longestGaps()
				fmt.Fprintf(table, "%s\t%d\t%.1f s\t%.1f s\t%.1f s\t%s\n",
					f.name, confirmed, ofQueues.Seconds(), ofStreams.Seconds(), s.whole.Seconds(), verdict)
				for _, g := range []gap{ofQueues, ofStreams} {
					t.Logf("longest time without a confirm: %v at node %d, %s, until %s",
						g.Duration, g.node+1, g.queue, g.at.Format("15:04:05.000"))
				}
			}()
			f.run(s)
			s.recover()
			s.progress(50)
			s.finish()
		})
	}
	fmt.Printf("\nseed %d\n", *seed)
	table.Flush()
}

func TestMain(m *testing.M) {
	long.ExitIfShort()
	if *seed == 0 {
		*seed = rand.Uint64N(1_000_000) + 1
	}
	m.Run()
}
