package crash

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sys/unix"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

// commands returns the commands in the shell blocks of a section of a page, each split into words.
func commands(t *testing.T, page, section string) (out [][]string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../docs", page))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "\n## "+section+"\n")
	rest, _, _ = strings.Cut(rest, "\n## ")
	for {
		_, after, more := strings.Cut(rest, "```sh\n")
		if !more {
			return out
		}
		var block string
		block, rest, _ = strings.Cut(after, "```")
		for line := range strings.Lines(block) {
			out = append(out, strings.Fields(line))
		}
	}
}

// typed runs mqctl at a terminal and types answer.
func (p *process) typed(answer string, args ...string) (string, error) {
	p.t.Helper()
	bin := program.Mqctl.Path(p.t)
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		p.t.Fatal(err)
	}
	defer screen.Close()
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	err = errors.Join(err, unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	if err != nil {
		p.t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		p.t.Fatal(err)
	}
	defer terminal.Close()
	if _, err := io.WriteString(screen, answer+"\n"); err != nil {
		p.t.Fatal(err)
	}
	cmd := exec.Command(bin, args...)
	cmd.Env, cmd.Stdin = environment(), terminal
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestMostNodesLost follows the section "When most nodes are lost" of docs/guides/clustering.md.
func TestMostNodesLost(t *testing.T) {
	t.Parallel()
	const section = "When most nodes are lost"
	said := commands(t, "guides/clustering.md", section)
	if len(said) != 1 || said[0][0] != "mqctl" || said[0][1] != "--data" {
		t.Fatalf("the section has other commands than this test knows: %q", said)
	}
	for _, tt := range []struct {
		name    string
		nodes   int
		running bool // whether the remaining node runs
	}{
		{"one of three runs", 3, true},
		{"one of three is stopped", 3, false},
		{"one of two runs", 2, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nodes := newCluster(t, tt.nodes, "")
			startAll(nodes)
			last, lost := nodes[0], nodes[1]
			last.operate("set_policy", "--apply-to", "queues", "ha", "^kept$", `{"ha-mode":"all"}`)
			ch := lost.channel(lost.dial())
			for _, q := range []string{"kept", "elsewhere"} {
				if _, err := ch.QueueDeclare(q, true, false, false, false, nil); err != nil {
					t.Fatal(err)
				}
				fill(t, ch, q, 100, client.Publishing{DeliveryMode: client.Persistent})
			}
			for _, n := range nodes[1:] {
				n.kill()
			}
			if !tt.running {
				last.kill()
			}

			args := append(slices.Clone(said[0][1:2]), last.dir)
			args = append(args, said[0][3:]...)
			if out, err := last.typed("no", args...); err == nil || !strings.Contains(out, "Nothing was changed") {
				t.Fatalf("the answer no: %v\n%s", err, out)
			}
			out, err := last.typed("yes", args...)
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			for _, want := range []string{
				"messages: 100\n",
				"queues: 2, synchronised here: 1\n",
				"'elsewhere' in vhost '/': 0 messages here, copy: none\n",
				"node2@test at " + lost.clusterAddress() + ": does not answer\n",
			} {
				if !strings.Contains(out, want) {
					t.Errorf("it does not say %q:\n%s", want, out)
				}
			}
			if !tt.running {
				last.start()
			}
			messages := func(n *process, queue string, want int) {
				t.Helper()
				wait.UntilNil(t, queue, func() error {
					line := fmt.Sprintf("%s\t%d\n", queue, want)
					return n.shows(line, "list_queues", "name", "messages", "--no-table-headers")
				})
			}
			messages(last, "kept", 100)
			messages(last, "elsewhere", 0)
			fill(t, last.channel(last.dial()), "kept", 1, client.Publishing{DeliveryMode: client.Persistent})
			messages(last, "kept", 101)
			disk, _, running := last.clusterStatus()
			if !slices.Equal(disk, []string{"node1@test"}) || !slices.Equal(running, disk) {
				t.Errorf("disk nodes %v, running %v", disk, running)
			}
			if !strings.Contains(last.log.String()+out, "elsewhere") {
				t.Error("nobody says that a queue lacks messages")
			}

			// A node that was not lost after all joins as a new one. Its former data are kept.
			lost.start()
			wait.UntilNil(t, "the node that comes back", func() error {
				return last.shows("kept\t[node", "list_queues", "name", "synchronised_slave_pids", "--no-table-headers")
			})
			messages(lost, "kept", 101)
			messages(lost, "elsewhere", 0)
			former, err := filepath.Glob(filepath.Join(lost.dir, "former-*"))
			if err != nil || len(former) != 1 || !strings.Contains(lost.log.String(), former[0]) {
				t.Fatalf("its former data are in %q, %v, or its log does not say so", former, err)
			}
			old := newProcess(t, former[0], strings.ReplaceAll(lost.settings, lost.clusterAddress(), freeport.Addr()))
			old.start()
			messages(old, "elsewhere", 100)
			messages(old, "kept", 100)
		})
	}
}

// TestRecoverDefinitions checks that a node without messages on disk refuses to recover the cluster until its type is
// changed, which saves the definitions.
func TestRecoverDefinitions(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ kind, says string }{
		{"ram", "is a ram node, which has lost its messages when it stopped"},
		{"witness", "is a witness, which has no queues"},
	} {
		t.Run(tt.kind, func(t *testing.T) {
			nodes := newCluster(t, 2, "")
			last := nodes[1]
			last.settings += "cluster_formation.node_type = " + tt.kind + "\n"
			startAll(nodes)
			ch := last.channel(last.dial())
			if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
				t.Fatal(err)
			}
			fill(t, ch, "q", 10, client.Publishing{DeliveryMode: client.Persistent})
			nodes[0].kill()
			if tt.kind == "witness" { // see TestRecoverRAMNode
				last.refused(tt.says, "recover_cluster", "--yes")
			}
			last.operate("stop_app")
			last.refused(tt.says, "recover_cluster", "--yes")
			last.operate("change_cluster_node_type", "disc")
			last.operate("recover_cluster", "--yes")
			last.operate("start_app")
			fill(t, last.channel(last.dial()), "q", 1, client.Publishing{DeliveryMode: client.Persistent})
			wait.UntilNil(t, "the queue", func() error {
				return last.shows("q\t1\n", "list_queues", "name", "messages", "--no-table-headers")
			})
		})
	}
}

// TestRecoverRAMNode checks that a running RAM node keeps its messages through a recovery, and through a question for
// one that is answered with no.
func TestRecoverRAMNode(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 2, "")
	last := nodes[1]
	last.settings += "cluster_formation.node_type = ram\n"
	startAll(nodes)
	last.operate("set_policy", "--apply-to", "queues", "ha", "^q$", `{"ha-mode":"all"}`)
	ch := last.channel(last.dial())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	fill(t, ch, "q", 10, client.Publishing{DeliveryMode: client.Persistent})
	last.refused("this node reaches a majority of its cluster", "recover_cluster", "--yes")
	nodes[0].kill()
	out, err := last.typed("no", "--data", last.dir, "recover_cluster")
	if err == nil || !strings.Contains(out, "messages: 10\n") || !strings.Contains(out, "It is a ram node") {
		t.Fatalf("the answer no: %v\n%s", err, out)
	}
	last.operate("recover_cluster", "--yes")
	last.kill()
	last.start()
	wait.UntilNil(t, "the queue", func() error {
		return last.shows("q\t10\n", "list_queues", "name", "messages", "--no-table-headers")
	})
}

// TestNothingToRecover checks that a cluster with a majority refuses to be recovered, and that the attempt loses
// nothing.
func TestNothingToRecover(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 3, "")
	startAll(nodes)
	last := nodes[0]
	last.refused("this node reaches a majority of its cluster", "recover_cluster", "--yes")
	last.kill()
	last.refused("this node has a majority with those that answer", "recover_cluster", "--yes")
	last.start()

	// The lost nodes are forgotten one after the other, as RabbitMQ's operators do it.
	last.stop()
	last.refused("the cluster has no other node node9@test", "forget_cluster_node", "--offline", "node9@test")
	last.refused("node node3@test is running", "forget_cluster_node", "--offline", "node3@test")
	nodes[1].kill() // the third node may not have noticed this when it is asked to forget the second
	last.operate("forget_cluster_node", "--offline", "node2@test")
	last.start()
	wait.UntilNil(t, "one of three is forgotten", func() error {
		if disk, _, _ := last.clusterStatus(); !slices.Equal(disk, []string{"node1@test", "node3@test"}) {
			return fmt.Errorf("disk nodes %v", disk)
		}
		return nil
	})
	last.kill()
	nodes[2].kill()
	last.operate("forget_cluster_node", "--offline", "node3@test")
	last.start()
	if disk, _, _ := last.clusterStatus(); !slices.Equal(disk, []string{"node1@test"}) {
		t.Errorf("disk nodes %v", disk)
	}

	alone := newProcess(t, t.TempDir(), "")
	alone.start()
	alone.refused("this node is in no cluster", "recover_cluster", "--yes")
	alone.stop()
	alone.refused("this node knows of no cluster", "recover_cluster", "--yes")
}

// TestTwoOfFourLeft recovers one of the two nodes that are left of four. The other one, which runs, discards its data
// and joins.
func TestTwoOfFourLeft(t *testing.T) {
	t.Parallel()
	nodes := newCluster(t, 4, "default_policies.operator.all.classic_queues.ha_mode = all\n")
	startAll(nodes)
	ch := nodes[0].channel(nodes[0].dial())
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	fill(t, ch, "q", 100, client.Publishing{DeliveryMode: client.Persistent})
	nodes[2].kill()
	nodes[3].kill()
	out := nodes[0].operate("recover_cluster", "--yes")
	if want := "node2@test at " + nodes[1].clusterAddress() + ": WARNING: it answers\n"; !strings.Contains(out, want) {
		t.Errorf("it does not say %q:\n%s", want, out)
	}
	wait.UntilNil(t, "the other node", func() error {
		if disk, _, running := nodes[0].clusterStatus(); len(disk) != 2 || len(running) != 2 {
			return fmt.Errorf("disk nodes %v, running %v", disk, running)
		}
		return nodes[1].shows("q\t100\n", "list_queues", "name", "messages", "--no-table-headers")
	})
}
