package crash

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

// mqctl runs mqctl for the node, and returns its output.
func (p *process) mqctl(args ...string) (string, error) {
	bin := program.Mqctl.Path(p.t)
	cmd := exec.Command(bin, append([]string{"--quiet", "--data", p.dir}, args...)...)
	cmd.Env = environment()
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// operate runs a command of mqctl that must succeed.
func (p *process) operate(args ...string) string {
	p.t.Helper()
	out, err := p.mqctl(args...)
	if err != nil {
		p.t.Fatalf("mqctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// shows runs mqctl, and returns an error unless its output contains want.
func (p *process) shows(want string, args ...string) error {
	out, err := p.mqctl(args...)
	if err != nil || !strings.Contains(out, want) {
		return fmt.Errorf("mqctl %s: %v, and not %q:\n%s", strings.Join(args, " "), err, want, out)
	}
	return nil
}

// refused checks that mqctl fails with the given sentence.
func (p *process) refused(sentence string, args ...string) {
	p.t.Helper()
	if out, err := p.mqctl(args...); err == nil || !strings.Contains(out, sentence) {
		p.t.Errorf("mqctl %s: %v, and not %q:\n%s", strings.Join(args, " "), err, sentence, out)
	}
}

// wrong runs a node that cannot start, and checks its error message.
func (p *process) wrong(sentence string) {
	p.t.Helper()
	p.exec()
	select {
	case <-p.exited:
	case <-time.After(clusterTimeout):
		p.t.Fatalf("a node runs that should say %q", sentence)
	}
	if !strings.Contains(p.log.String(), "warren: ") || !strings.Contains(p.log.String(), sentence) {
		p.t.Errorf("it does not say %q", sentence)
	}
	p.cmd = nil
}

// clusterStatus returns the names of the cluster's disk nodes, RAM nodes and running nodes, as the node sees them.
func (p *process) clusterStatus() (disk, ram, running []string) {
	p.t.Helper()
	var s struct {
		Disk    []string `json:"disk_nodes"`
		RAM     []string `json:"ram_nodes"`
		Running []string `json:"running_nodes"`
	}
	if err := json.Unmarshal([]byte(p.operate("cluster_status", "--formatter", "json")), &s); err != nil {
		p.t.Fatal(err)
	}
	return s.Disk, s.RAM, s.Running
}

// alike returns a new node with the settings of p, except for its name and port, and with the address of p.
func (p *process) alike(name, dir string) *process {
	other := ""
	var settings []string
	for line := range strings.Lines(p.settings) {
		switch {
		case strings.HasPrefix(line, "warren.cluster_listen"):
			_, other, _ = strings.Cut(strings.TrimSpace(line), " = ")
		case strings.HasPrefix(line, "warren.node_name"), strings.HasPrefix(line, "cluster_formation"):
		default:
			settings = append(settings, line)
		}
	}
	own := fmt.Sprintf("%swarren.cluster_listen = %s\nwarren.node_name = %s\n"+
		"cluster_formation.classic_config.nodes.1 = %s\n",
		strings.Join(settings, ""), freeport.Addr(), name, other)
	return newProcess(p.t, dir, own)
}

func (p *process) clusterAddress() string {
	_, rest, _ := strings.Cut(p.settings, "warren.cluster_listen = ")
	address, _, _ := strings.Cut(rest, "\n")
	return address
}

// TestMembership adds nodes, removes them and changes their types.
func TestMembership(t *testing.T) {
	t.Parallel()
	first := newCluster(t, 1, "default_policies.operator.all.classic_queues.ha_mode = all\n")[0]
	first.start()
	ch := first.channel(first.dial())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	second := first.alike("second@test", t.TempDir())
	second.start()
	third := first.alike("third@test", t.TempDir())
	third.start()

	want := []string{"node1@test", "second@test", "third@test"}
	wait.UntilNil(t, "all know each other", func() error {
		disk, ram, running := second.clusterStatus()
		if !slices.Equal(disk, want) || len(ram) > 0 || !slices.Equal(running, want) {
			return fmt.Errorf("disk nodes %v, RAM nodes %v, running %v", disk, ram, running)
		}
		return nil
	})
	synchronised := func(mirrors string) {
		t.Helper()
		wait.UntilNil(t, "the queue's mirrors", func() error {
			return first.shows("q\t"+mirrors, "list_queues", "name", "synchronised_slave_pids", "--no-table-headers")
		})
	}
	synchronised("[second@test, third@test]")

	// A node leaves and joins with new data, as a node of another cluster could.
	third.refused("needs a stopped broker", "reset")
	third.operate("stop_app")
	third.operate("reset")
	synchronised("[second@test]")
	third.operate("join_cluster", "--ram", "rabbit@"+second.clusterAddress())
	third.operate("start_app")
	synchronised("[second@test, third@test]")
	if disk, ram, _ := first.clusterStatus(); !slices.Equal(disk, want[:2]) || !slices.Equal(ram, want[2:]) {
		t.Errorf("disk nodes %v, RAM nodes %v", disk, ram)
	}

	first.operate("transfer_leadership", "q", "second@test")
	wait.UntilNil(t, "the transfer", func() error {
		return first.shows("q\t<second@test.", "list_queues", "name", "pid", "--no-table-headers")
	})
	second.refused("a node cannot forget itself", "forget_cluster_node", "second@test")
	first.refused("second@test is running: stop it first", "forget_cluster_node", "second@test")
	second.kill()
	wait.UntilNil(t, "forgetting a node that was killed", func() error {
		if out, err := first.mqctl("forget_cluster_node", "second@test"); err != nil {
			return errors.New(out)
		}
		return nil
	})
	synchronised("[third@test]")
	second.wrong("was removed from the cluster")

	// The first node is now the only disk node.
	first.operate("stop_app")
	first.refused("is the last disk node of its cluster", "reset")
	first.operate("start_app")
}

// TestRAMNode checks that a durable queue without mirrors that was declared on a RAM node keeps its messages when that
// node is killed.
func TestRAMNode(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 2, "")
	ram := nodes[1]
	ram.settings += "cluster_formation.node_type = ram\n"
	startAll(nodes)
	ch := ram.channel(ram.dial())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	fill(t, ch, "q", 100, client.Publishing{DeliveryMode: client.Persistent})
	ram.kill()
	ram.start()
	wait.UntilNil(t, "the messages", func() error {
		return ram.shows("q\t100", "list_queues", "name", "messages", "--no-table-headers")
	})
}

// TestRestartsOfRAMNodes restarts the RAM nodes one after the other while the disk node is down. No message is lost:
// the second waits until the first has all of them.
func TestRestartsOfRAMNodes(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, "default_policies.operator.all.classic_queues.ha_mode = all\n")
	for _, n := range nodes[1:] {
		n.settings += "cluster_formation.node_type = ram\n"
	}
	startAll(nodes)
	c := nodes[2].dial()
	ch := nodes[2].channel(c)
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	fill(t, ch, "q", 40_000, client.Publishing{DeliveryMode: client.Persistent})
	c.Close()
	nodes[0].stop()
	for _, n := range nodes[1:] {
		n.stop()
		n.start()
	}
	wait.UntilNil(t, "the messages", func() error {
		return nodes[2].shows("q\t40000", "list_queues", "name", "messages", "--no-table-headers")
	})
}

// TestWrongCluster checks that impossible clusters are refused with a sentence that names the remedy.
func TestWrongCluster(t *testing.T) {
	t.Parallel()
	first := newCluster(t, 1, "")[0]
	first.start()

	spy := first.alike("spy@test", t.TempDir())
	spy.settings = strings.Replace(spy.settings, "a secret of tests only", "another secret of tests", 1)
	spy.wrong("the join secrets of the two nodes differ")

	first.alike("node1@test", t.TempDir()).wrong("say 'mqctl forget_cluster_node node1@test' on another node first")

	dir := t.TempDir()
	first.kill()
	os.Remove(filepath.Join(first.dir, "management.sock")) // a socket cannot be copied
	if err := os.CopyFS(dir, os.DirFS(first.dir)); err != nil {
		t.Fatal(err)
	}
	first.start()
	copied := first.alike("copy@test", dir)
	copied.exec()
	wait.UntilNil(t, "a copied node", func() error {
		if !strings.Contains(first.log.String()+copied.log.String(), "its data folder was copied") {
			return errors.New("nobody says that it is a copy")
		}
		return nil
	})
	copied.kill()

	other := newCluster(t, 1, "")[0]
	other.start()
	other.kill()
	other.settings += "cluster_formation.classic_config.nodes.2 = " + first.clusterAddress() + "\n"
	other.start()
	wait.UntilNil(t, "two clusters", func() error {
		if !strings.Contains(other.log.String(), "two clusters cannot be merged") {
			return errors.New("nobody says that there are two")
		}
		return nil
	})

	alone := newProcess(t, first.dir, "")
	first.kill()
	alone.wrong("this node belongs to a cluster: set warren.cluster_secret")
}

// TestWaiting checks that a node that waits for the others can be operated and stopped, and continues when they start.
func TestWaiting(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 2, "")
	startAll(nodes)
	for _, n := range nodes {
		n.kill()
	}
	first := nodes[0]
	answers := func() error {
		out, err := first.mqctl("ping")
		if err != nil {
			return errors.New(out)
		}
		return nil
	}
	first.exec()
	wait.UntilNil(t, "the operator's socket", answers)
	first.operate("stop_app")
	first.stop()

	first.exec()
	wait.UntilNil(t, "the operator's socket", answers)
	nodes[1].start()
	first.await()
}

// TestMoved checks that nodes that were all stopped and are started at other addresses find each other by their
// settings.
func TestMoved(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 2, "")
	startAll(nodes)
	for _, n := range nodes {
		n.stop()
	}
	for _, n := range nodes {
		former, now := n.clusterAddress(), freeport.Addr()
		for _, o := range nodes {
			o.settings = strings.ReplaceAll(o.settings, former, now)
		}
	}
	startAll(nodes)
}

// The first node has lost its data folder, and founds a cluster of its own. That must not end the second node, which
// waits for the third.
func TestOtherClusterAtMembersAddress(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, "")
	startAll(nodes)
	for _, n := range nodes {
		n.kill()
	}
	seeds := regexp.MustCompile(`cluster_formation.classic_config.*\n`)
	stranger := newProcess(t, t.TempDir(), seeds.ReplaceAllString(nodes[0].settings, ""))
	stranger.start()
	nodes[1].exec()
	wait.UntilNil(t, "the refusal", func() error {
		if !strings.Contains(stranger.log.String(), "two clusters cannot be merged") {
			return errors.New("the second node has not been refused")
		}
		return nil
	})
	time.Sleep(2 * time.Second) // longer than a node takes to accept a final refusal
	nodes[2].exec()
	nodes[1].await()
	nodes[2].await()
}
