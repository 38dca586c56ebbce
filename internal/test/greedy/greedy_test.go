package greedy

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

var duration = flag.Duration("greedy", 0, "run every case for so long, and print a table; 0: the short form")

// The memory watermarks, in bytes.
const (
	fullWatermark  = 256 << 20
	shortWatermark = 96 << 20
)

func TestMain(m *testing.M) {
	if addr := os.Getenv(bystanderVariable); addr != "" {
		fmt.Fprintln(os.Stderr, "bystander:", standBy(addr))
		os.Exit(1)
	}
	if order := os.Getenv(tenantVariable); order != "" {
		runTenant(order)
	}
	long.ExitIfShort()
	m.Run()
}

// The first column of each table under "What a client can create" names the cases.
func TestEveryRowOfTheDocumentationHasACase(t *testing.T) {
	needs.AllProtocols(t)
	page, err := os.ReadFile("../../../docs/reference/limits.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## What a client can create\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var rows, names []string
	for _, m := range regexp.MustCompile(`(?m)^\| \*\*(.*?)\*\*`).FindAllStringSubmatch(section, -1) {
		rows = append(rows, m[1])
	}
	for _, c := range cases {
		names = append(names, c.row)
	}
	if !slices.Equal(rows, names) {
		t.Errorf("rows:  %q\ncases: %q", rows, names)
	}
}

// attack starts a case. The result ends it, and waits for the tenant.
func (c *greedyCase) attack(n *node) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		c.run(&tenant{Context: ctx, node: n})
	}()
	return func() {
		cancel()
		<-done
	}
}

// tenantVariable is set in the environment of a process that runs a case: to its number and the node's addresses.
const tenantVariable = "GREEDY_TENANT"

// attackFromAfar is like attack for case number i. A real tenant has a machine of its own. So the case runs in a
// process that gets only idle CPU time, where the system has chrt.
func attackFromAfar(t *testing.T, i int, n *node) (end func()) {
	cmd := exec.Command("chrt", "--idle", "0", os.Args[0])
	if cmd.Err != nil {
		cmd = exec.Command(os.Args[0])
	}
	cmd.Env = append(os.Environ(),
		tenantVariable+"="+fmt.Sprintln(i, n.amqp, n.stream, n.http, n.mqtt, n.stomp, n.kafka, n.rocketmq))
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	return sync.OnceFunc(func() {
		input.Close()
		must(t, cmd.Wait())
	})
}

// runTenant runs a case until the standard input ends, and exits.
func runTenant(order string) {
	i, n := 0, new(node)
	_, err := fmt.Sscan(order, &i, &n.amqp, &n.stream, &n.http, &n.mqtt, &n.stomp, &n.kafka, &n.rocketmq)
	if err != nil {
		panic(err)
	}
	cases[i].attack(n)
	io.Copy(io.Discard, os.Stdin)
	os.Exit(0)
}

// alarm is in the log if publishers were blocked.
const alarm = "memory resource limit alarm set"

func TestShortForm(t *testing.T) {
	if *duration > 0 {
		t.Skip("the full form runs")
	}
	for _, c := range cases {
		if c.logs == "" {
			continue
		}
		t.Run(c.row, func(t *testing.T) {
			n := startNode(t, shortWatermark)
			p99 := startBystander(t, n)
			p99()
			defer c.attack(n)()
			wait.Until(t, "the log line "+c.logs, func() bool { return strings.Contains(n.log(), c.logs) })
			for range 20 {
				p99() // a round trip each, while the tenant goes on
			}
			if strings.Contains(n.log(), alarm) {
				t.Error("the tenant has raised the memory alarm")
			}
		})
	}
}

func TestFullForm(t *testing.T) {
	if *duration == 0 {
		t.Skip("make greedy runs it")
	}
	table := "| case | peak memory / watermark | alarm | p99 idle, ms | p99, ms | ratio |\n|---|---|---|---|---|---|\n"
	for i, c := range cases {
		t.Run(c.row, func(t *testing.T) {
			n := startNode(t, fullWatermark)
			p99 := startBystander(t, n)
			p99()
			time.Sleep(*duration / 6)
			idle := p99()
			end := attackFromAfar(t, i, n)
			defer end()
			time.Sleep(*duration)
			loaded := p99()
			end()
			p99()
			memory, alarmed := float64(n.peakMemory())/fullWatermark, strings.Contains(n.log(), alarm)
			row := fmt.Sprintf("| %s | %.2f | %v | %.1f | %.1f | %.1f |\n", c.row, memory, alarmed,
				idle.Seconds()*1e3, loaded.Seconds()*1e3, float64(loaded)/float64(idle))
			table += row
			t.Log(strings.TrimSpace(row))
			if memory > 1.15 || alarmed {
				t.Errorf("resident memory was %.2f times the watermark; alarm: %v", memory, alarmed)
			}
			if !strings.Contains(n.log(), c.logs) {
				t.Errorf("the tenant has not reached its limit: the log lacks %q", c.logs)
			}
		})
	}
	fmt.Print(table)
}
