package torture

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// cellLimit is the longest time for which a cell waits for anything.
const cellLimit = 3 * time.Minute

// A cell is a new cluster in which the files of one node, the victim, are damaged once.
type cell struct {
	*scene
	contents
	file   *fileKind
	damage *damage
	moment moment

	victim   int
	snapshot string // folder with an earlier state of the victim's data
	logStart int    // size of the victim's log at the damage
	restarts int    // of the victim after it has ended by itself
	spare    bool   // the damaged file was a spare, whose contents do not matter
	verdict  []string
}

func (c *cell) run() {
	c.victim = c.rng.IntN(3)
	for i, h := range c.net.Hosts {
		n := newNode(c.t, h, i, c.logs, c.settings)
		n.bin = smallWarren
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		c.must(n.start())
	}
	c.fill()
	c.strike()
	c.recover()
	c.lead()
	c.verify()
	if c.moment == running { // so far the process may have lived on its memory and its open files
		c.drainOthers("revive")
		c.nodes[c.victim].kill()
		c.start(c.victim)
		c.recover()
		c.verify()
	}
	c.survive()
	c.judgeLogs()
}

// until is like scene.until, with cellLimit. Like a service manager it starts the victim again if that has ended.
func (c *cell) until(what string, f func() error) {
	c.t.Helper()
	for late := time.Now().Add(cellLimit); ; time.Sleep(100 * time.Millisecond) {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(late) {
			c.t.Fatalf("not within %v: %s: %v", cellLimit, what, err)
		}
		if n := c.nodes[c.victim]; n.hasEnded() {
			c.restarts++
			if c.restarts > 1 || c.moment != running {
				c.t.Fatalf("%s: the damaged node has ended: %v", what, n.cmd.ProcessState)
			}
			c.start(c.victim)
		}
	}
}

// fill gives the victim each kind of file, with confirmed messages of each queue.
func (c *cell) fill() {
	c.until("the cluster has formed", func() error {
		var nodes []struct{ Running bool }
		if err := c.nodes[0].api("GET", "nodes?columns=running", &nodes); err != nil {
			return err
		}
		if len(nodes) < len(c.nodes) || slices.Contains(nodes, struct{ Running bool }{}) {
			return fmt.Errorf("its nodes: %v", nodes)
		}
		return nil
	})
	c.declare()
	c.recover()
	c.publish(0, extentBatch)
	c.pad(5 << 10)
	c.until("there is an extent", func() error {
		_, err := logFile(extent, extentBatch)(c.nodes[c.victim].dir)
		return err
	})
	c.publish(1, earlyBatch)
	c.takeSnapshot(c.file.early)
	c.publish(2, sealedBatch)
	c.pad(1 << 10)
	c.publish(0, lateBatch)
	c.takeSnapshot(!c.file.early)
	c.declareQueue(c.victim, youngQueue, queueKinds["quorum"])
	c.recover()
	c.publish(1, activeBatch)
	c.until("the node leads and mirrors each kind of queue", c.assignRoles)
}

// takeSnapshot copies the victim's data at one instant, if the damage needs that.
func (c *cell) takeSnapshot(now bool) {
	if now && c.damage == older {
		c.snapshot = filepath.Join(c.t.TempDir(), "data")
		c.frozen(func() error { return copyFolder(c.nodes[c.victim].dir, c.snapshot) })
	}
}

// frozen calls f while the victim's process, if it has one, stands still.
func (c *cell) frozen(f func() error) {
	n := c.nodes[c.victim]
	if n.cmd != nil {
		n.signal(syscall.SIGSTOP)
		defer n.signal(syscall.SIGCONT)
		syscall.Wait4(n.cmd.Process.Pid, nil, syscall.WUNTRACED, nil)
	}
	c.must(f())
}

// assignRoles returns nil if the victim leads the first queue of each kind, and mirrors the second. Otherwise it asks
// for that.
func (c *cell) assignRoles() error {
	victim := c.nodes[c.victim]
	list, err := c.places(c.victim)
	for _, q := range list {
		to, others := "", slices.DeleteFunc(q.holders(), func(name string) bool { return name == victim.name })
		switch {
		case strings.HasSuffix(q.Name, "0") && q.Node != victim.name:
			to = victim.name
		case strings.HasSuffix(q.Name, "1") && q.Node == victim.name && len(others) > 0:
			to = others[0]
		default:
			continue
		}
		err = errors.Join(fmt.Errorf("%s leads %s", q.Node, q.Name),
			victim.send("PUT", "warren/leaders/%2F/"+q.Name, fmt.Sprintf(`{"node": %q}`, to), nil))
	}
	return err
}

// strike damages the victim's files at the cell's moment, and starts the nodes that it has ended.
func (c *cell) strike() {
	victim, other := c.nodes[c.victim], c.others(c.victim)[0]
	switch c.moment {
	case stopped:
		c.must(victim.stop())
	case allKilled:
		c.killAll()
	}
	c.logStart = len(c.log(c.victim))
	c.frozen(func() error {
		if c.file == sealedSegment {
			// The node may have copied the batch to an extent. The freed segment then looks the same until its reuse.
			_, err := logFile(extent, sealedBatch)(victim.dir)
			c.spare = err == nil
		}
		targets, err := c.file.find(victim.dir)
		for _, t := range targets {
			name, _ := filepath.Rel(victim.dir, t.path)
			c.say("node %d, %s: %s", c.victim+1, name, c.damage.name)
			err = errors.Join(err, c.damage.do(t, filepath.Join(c.snapshot, name)))
		}
		return err
	})
	if c.moment == allKilled {
		// The victim and one other node are a majority, which must not decide by the damaged copy.
		c.start(c.victim)
		c.start(other)
		c.awaitMajority(other)
		c.start(c.others(c.victim)[1])
	} else {
		c.publish(other, finalBatch)
	}
	if c.file == wholeFolder && c.damage == deleted {
		victim.kill()
		command, verdict := []string{"forget_cluster_node", victim.name}, "forget"
		if c.moment == allKilled { // a queue with two copies has one left, and nothing to compare that copy with
			command, verdict = append(command, "--force"), "forget --force"
		}
		c.until("the node is forgotten", func() error { return c.mqctl(other, command...) })
		c.verdict = append(c.verdict, verdict)
		// If no other node answered its start, the first node has founded a cluster, which an operator would reset.
		c.must(os.RemoveAll(victim.dir))
	}
	if victim.cmd == nil {
		c.start(c.victim)
	}
}

// awaitMajority gives two nodes time to elect leaders. They may rightly wait for the third node instead.
func (c *cell) awaitMajority(at int) {
	for late := time.Now().Add(6 * time.Second); time.Now().Before(late); time.Sleep(100 * time.Millisecond) {
		if conn, err := c.nodes[at].dial(); err == nil {
			conn.Close()
			c.hold(time.Second)
			return
		}
	}
}

func (c *cell) killAll() {
	for _, n := range c.nodes {
		n.signal(syscall.SIGKILL)
	}
	for _, n := range c.nodes {
		n.kill()
	}
}

// recover returns when all nodes say that each queue has all its copies in sync.
func (c *cell) recover() {
	c.t.Helper()
	for i, n := range c.nodes {
		c.until("all copies are in sync", func() error {
			list, err := c.places(i)
			if err == nil && len(list) < len(c.bodies) {
				return fmt.Errorf("node %d has %d queues", i+1, len(list))
			}
			for _, q := range list {
				if has := q.holders(); len(has) < 2 || len(has) < 3 && !strings.HasPrefix(q.Name, "two") {
					return fmt.Errorf("node %d says that %s is on %v", i+1, q.Name, has)
				}
			}
			// This check also covers the queues of delayed messages and transactions, which are not listed.
			return errors.Join(err, n.api("GET", "health/checks/node-is-quorum-critical", nil))
		})
	}
	c.say("all copies are in sync")
}

// lead makes the victim the leader of all queues of which it has a copy, and reads all queues.
func (c *cell) lead() {
	c.drainOthers("drain")
	c.until("the damaged node leads", func() error {
		list, err := c.places(c.victim)
		for _, q := range list {
			if name := c.nodes[c.victim].name; q.Node != name && slices.Contains(q.holders(), name) {
				return fmt.Errorf("%q leads %s", q.Node, q.Name)
			}
		}
		return err
	})
	c.readAll(c.queueNames())
	c.countDelayed()
	c.say("the damaged node has led, and delivered all messages")
}

// drainOthers sends the request "drain" or "revive" to the intact nodes.
func (c *cell) drainOthers(request string) {
	for _, i := range c.others(c.victim) {
		c.until(request, func() error { return c.nodes[i].api("POST", "warren/"+request, nil) })
	}
}

func (c *cell) queueNames() []string { return slices.Sorted(maps.Keys(c.bodies)) }

// verify does at once what the scrubber does within a week: it finds the damage that no read has met.
func (c *cell) verify() {
	c.until("all copies are verified", func() error {
		err := c.mqctl(c.others(c.victim)[0], "verify")
		if err != nil && strings.Contains(err.Error(), "dismiss_damage") { // a loss is on record
			c.t.Fatal(err)
		}
		return err
	})
}

func (c *cell) mqctl(at int, args ...string) error {
	bin, err := smallMqctl.Build()
	c.must(err)
	var out strings.Builder
	cmd := exec.Command(bin, append([]string{"--data", c.nodes[at].dir}, args...)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	c.must(c.nodes[at].host.Start(cmd))
	defer time.AfterFunc(cellLimit, func() { cmd.Process.Kill() }).Stop()
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("mqctl %v: %w\n%s", args, err, &out)
	}
	return nil
}

// survive proves the repair: all nodes are killed, and the victim alone must have everything on its disk.
func (c *cell) survive() {
	list, err := c.places(c.victim)
	c.must(err)
	for _, q := range list {
		if !slices.Contains(q.holders(), c.nodes[c.victim].name) { // a queue with two copies, both elsewhere
			delete(c.bodies, q.Name)
		}
	}
	c.killAll()
	c.must(c.mqctl(c.victim, "recover_cluster", "--yes"))
	c.start(c.victim)
	c.readAll(c.queueNames())
	c.countDelayed()
	c.checkIDs()
	c.commitAll()
	c.readAll([]string{"ids0", "ids1", "ids2", undecidedQueue})
	c.say("the damaged node has delivered all messages alone")
}

var (
	toldDamage = regexp.MustCompile(`(?m)^.*(damaged|repaired|outdated|manifest lost).*$`)
	toldLoss   = regexp.MustCompile(`(?m)^.*(messages lost|may be lost|stream skipped|lost an agreed|DATA RACE).*$`)
)

// judgeLogs checks that the victim has told of the damage, and that no node has told of a loss.
func (c *cell) judgeLogs() {
	for i := range c.nodes {
		if line := toldLoss.FindString(c.log(i)); line != "" {
			c.t.Errorf("node %d has logged: %s", i+1, line)
		}
	}
	if c.restarts > 0 {
		c.verdict = append(c.verdict, "restart")
	}
	if line := toldDamage.FindString(c.log(c.victim)[c.logStart:]); line != "" {
		c.say("the damaged node has logged: %s", line)
		c.verdict = slices.Insert(c.verdict, 0, "repaired")
		return
	}
	c.verdict = slices.Insert(c.verdict, 0, "silent")
	// Nothing proves how far a killed node has written, so a shorter last segment looks like an interrupted write. So
	// does a deleted one that is too new for the manifest.
	torn := c.file == activeSegment && (c.damage == shortened || c.damage == deleted) && c.moment == allKilled
	if c.file.vital && c.damage != older && c.moment != running && !torn && !c.spare {
		c.t.Error("the damaged node has not logged the damage")
	}
}

func (c *cell) log(i int) string {
	b, err := os.ReadFile(c.nodes[i].log.Name())
	c.must(err)
	return string(b)
}

// logTail returns the last lines of the victim's log that are not routine.
func (c *cell) logTail() string {
	routine := func(line string) bool { return strings.Contains(line, "[info]") }
	lines := slices.DeleteFunc(strings.SplitAfter(c.log(c.victim), "\n"), routine)
	return strings.Join(lines[max(0, len(lines)-15):], "")
}
