package conformance

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
)

var (
	rewrite = flag.Bool("rewrite", false, "TestRabbitMQ writes the golden answers, TestWarren writes differences.txt")
	only    = flag.String("script", "", "run only the scripts whose name contains this")
)

const (
	folder   = "../../../testdata/conformance"
	minSteps = 300

	warrenAddr = "WARREN_CONFORMANCE_ADDR"          // a running Warren, instead of a new one
	warrenAPI  = "WARREN_CONFORMANCE_API"           // and its management API
	rabbitAddr = "WARREN_CONFORMANCE_RABBITMQ_ADDR" // a running RabbitMQ, instead of a new one
	rabbitAPI  = "WARREN_CONFORMANCE_RABBITMQ_API"  // and its management API
)

// TestWarren compares Warren's answers with the golden ones and with the list of differences.
func TestWarren(t *testing.T) {
	t.Parallel() // this test waits most of the time, as do the others that play the scripts
	compare(t, warren(t), scripts(t))
}

// warren returns a Runner for a Warren that the test may use.
func warren(t *testing.T) Runner {
	t.Helper()
	if addr := os.Getenv(warrenAddr); addr != "" {
		return Runner{Addr: addr, Management: strings.TrimPrefix(os.Getenv(warrenAPI), "http://"), Record: *rewrite}
	}
	b, err := startWarren(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stop(t, b) })
	return Runner{Addr: b.Addr, Management: b.Management, Record: *rewrite}
}

// rabbitMQ returns a Runner for a RabbitMQ that the test may use as the oracle. If there is none of the right version,
// the test is skipped with that reason.
func rabbitMQ(t *testing.T) Runner {
	t.Helper()
	r := Runner{
		Addr:       os.Getenv(rabbitAddr),
		Management: strings.TrimPrefix(os.Getenv(rabbitAPI), "http://"),
		Record:     *rewrite,
	}
	if r.Addr == "" {
		b := StartRabbitMQ(t)
		r.Addr, r.Management = b.Addr, b.Management
	}
	if v, err := r.Version(); err != nil || v != Version {
		t.Skipf("needs RabbitMQ %s, and this one is %q (%v): "+
			"install micromamba, and run make fetch", Version, v, err)
	}
	return r
}

// TestWarrenFromElsewhere does the same through a cluster node without queues: the other node serves all of them.
func TestWarrenFromElsewhere(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	addrs := []string{freeport.Addr(), freeport.Addr()}
	slices.Sort(addrs) // the node with the first address founds the cluster
	for i, role := range []string{"disc", "witness"} {
		own := filepath.Join(dir, role)
		settings := fmt.Sprintf("warren.cluster_secret = for tests only, all the same\nwarren.cluster_listen = %s\n"+
			"warren.node_name = %s@test\n"+
			"cluster_formation.node_type = %s\n"+
			"cluster_formation.classic_config.nodes.1 = %s\ncluster_formation.classic_config.nodes.2 = %s\n",
			addrs[i], role, role, addrs[0], addrs[1])
		if err := os.WriteFile(own+".conf", []byte(settings), 0o600); err != nil {
			t.Fatal(err)
		}
		b, err := startWarren(dir, "--data", own, "--config", own+".conf")
		if err != nil {
			t.Fatal(err)
		}
		defer stop(t, b)
		if role == "witness" {
			r := Runner{Addr: b.Addr, Management: b.Management, Record: *rewrite}
			compare(t, r, slices.DeleteFunc(scripts(t), func(s *Script) bool {
				// here the event of a change may arrive before the response to the request that made it
				return s.Name == "events.txt"
			}))
		}
	}
}

func stop(t *testing.T, b *Broker) {
	if err := b.Stop(); err != nil {
		t.Error(err)
	}
}

// compare plays scripts to a Warren and judges its answers.
func compare(t *testing.T, r Runner, all []*Script) {
	listed := map[string]*Difference{}
	var order []*Difference
	for _, d := range readDifferences(t) {
		if listed[d.key()] != nil {
			t.Errorf("differences.txt lists %q twice", d.key())
		}
		listed[d.key()] = d
	}
	met := map[string]bool{}
	for _, s := range all {
		t.Run(s.Name, func(t *testing.T) {
			for _, sc := range s.Scenarios {
				golden := expectDifferences(s, sc, listed)
				answers, err := r.Run(sc)
				if err != nil {
					t.Errorf("%s:%d: %s: %v", s.Name, sc.Line, sc.Title, err)
				}
				for i, got := range answers {
					d := &Difference{Script: s.Name, Title: sc.Title, Block: i + 1, Answer: got}
					if known := listed[d.key()]; known != nil {
						d.Reason = known.Reason
					}
					met[d.key()] = true
					if !slices.Equal(got, golden[i]) {
						order = append(order, d)
					}
					if !*rewrite {
						judge(t, s, sc.Blocks[i], d, golden[i], listed[d.key()])
					}
				}
			}
		})
	}
	if *rewrite && *only == "" {
		write(t, "differences.txt", formatDifferences(order))
		return
	}
	for key := range listed {
		ofScript := func(s *Script) bool { return s.Name == listed[key].Script }
		if !met[key] && *only == "" && slices.ContainsFunc(all, ofScript) {
			t.Errorf("differences.txt lists %q, which was not run", key)
		}
	}
}

// expectDifferences replaces the golden answers by those that are listed for Warren, so that the runner waits for them,
// and returns the golden ones.
func expectDifferences(s *Script, sc *Scenario, listed map[string]*Difference) [][]string {
	var golden [][]string
	for i, b := range sc.Blocks {
		golden = append(golden, b.Want)
		d := &Difference{Script: s.Name, Title: sc.Title, Block: i + 1}
		if known := listed[d.key()]; known != nil {
			b.Want = known.Answer
		}
	}
	return golden
}

// judge fails the test if a block's answer is neither the golden one nor the one listed with a reason.
func judge(t *testing.T, s *Script, b *Block, d *Difference, golden []string, listed *Difference) {
	t.Helper()
	switch {
	case listed == nil && slices.Equal(d.Answer, golden):
	case listed == nil:
		t.Errorf("%s:%d: %s\n%s\nRabbitMQ answers:\n%s\nWarren answers:\n%s", s.Name, b.Line, d.Title,
			indent(b.Source), indent(golden), indent(d.Answer))
	case slices.Equal(d.Answer, golden):
		t.Errorf("%s:%d: Warren answers as RabbitMQ does, yet differences.txt lists %q", s.Name, b.Line, d.key())
	case !slices.Equal(d.Answer, listed.Answer):
		t.Errorf("%s:%d: %s\n%s\ndifferences.txt says that Warren answers:\n%s\nit answers:\n%s",
			s.Name, b.Line, d.Title, indent(b.Source), indent(listed.Answer), indent(d.Answer))
	case listed.Reason == "":
		t.Errorf("differences.txt gives no reason for %q", d.key())
	}
}

// TestRabbitMQ checks that the golden answers are RabbitMQ's.
func TestRabbitMQ(t *testing.T) {
	if !*rewrite && *only == "" {
		SkipIfVerified(t, folder+".sum", folder+"/*.txt", "*.go")
	}
	t.Parallel()
	r, spares := rabbitMQ(t), oracleSpares
	replace := func() {
		spares--
		if spares >= 0 {
			r = rabbitMQ(t)
		}
	}
	for _, s := range scripts(t) {
		t.Run(s.Name, func(t *testing.T) {
			for _, sc := range s.Scenarios {
				wrong := ""
				for range oracleTries {
					wrong = confirm(&r, sc)
					if wrong == "" {
						break
					}
					replace()
				}
				if wrong != "" {
					t.Errorf("%s:%d: %s%s", s.Name, sc.Line, sc.Title, wrong)
				}
			}
			if *rewrite && !t.Failed() {
				write(t, s.Name, s.Format())
			}
		})
	}
}

// oracleTries is the number of times that a scenario may be run against RabbitMQ. RabbitMQ's processes race: on a busy
// machine some answers vary. An answer in any of the tries is a possible answer; Warren has to be right each time.
const oracleTries = 3

// oracleSpares is how often a new RabbitMQ is started after a wrong answer. A queue's process in 3.13.7 once crashed on
// a busy machine and left a queue that could not be deleted, so that all later scenarios failed.
const oracleSpares = 3

// confirm runs sc against RabbitMQ and describes the answers that are not golden, "" if all are. A Runner that records
// makes them golden.
func confirm(r *Runner, sc *Scenario) (wrong string) {
	answers, err := r.Run(sc)
	if err != nil {
		wrong = fmt.Sprintf(": %v", err)
	}
	for i, got := range answers {
		b := sc.Blocks[i]
		if r.Record {
			b.Want = got
		} else if !slices.Equal(got, b.Want) {
			wrong += fmt.Sprintf("\nline %d:\n%s\nwant:\n%s\ngot:\n%s",
				b.Line, indent(b.Source), indent(b.Want), indent(got))
		}
	}
	return wrong
}

// TestScripts checks the syntax of the scripts without a broker.
func TestScripts(t *testing.T) {
	steps := 0
	all := scripts(t)
	for _, s := range all {
		steps += s.Steps()
		text, err := os.ReadFile(filepath.Join(folder, s.Name))
		if err != nil {
			t.Fatal(err)
		}
		if s.Format() != string(text) {
			t.Errorf("%s is not formatted as -rewrite writes it", s.Name)
		}
	}
	t.Logf("%d steps in %d scripts", steps, len(all))
	if steps < minSteps && *only == "" {
		t.Errorf("%d steps, want %d or more", steps, minSteps)
	}
	for _, d := range readDifferences(t) {
		if d.Reason == "" {
			t.Errorf("differences.txt gives no reason for %q", d.key())
		}
	}
}

func scripts(t *testing.T) []*Script {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(folder, "*.txt"))
	if err != nil {
		t.Fatal(err)
	}
	var all []*Script
	for _, name := range names {
		base := filepath.Base(name)
		if base == "differences.txt" || !strings.Contains(base, *only) {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		s, err := Parse(base, string(text))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
	}
	return all
}

func readDifferences(t *testing.T) []*Difference {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(folder, "differences.txt"))
	if err != nil {
		t.Fatal(err)
	}
	all, err := parseDifferences(string(text))
	if err != nil {
		t.Fatalf("differences.txt: %v", err)
	}
	return all
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func indent(lines []string) string {
	if len(lines) == 0 {
		return "    (nothing)"
	}
	return "    " + strings.Join(lines, "\n    ")
}
