package crash

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/kafkaload"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// listenForKafka adds a listener for Kafka's clients to the settings, and returns its address.
func (p *process) listenForKafka() string {
	addr := freeport.Addr()
	p.settings += "\nkafka.listeners.tcp.1 = " + addr + "\n"
	return addr
}

var dialKafka = new(net.Dialer).DialContext

// startKafkaCluster starts three nodes, and returns the addresses for Kafka's clients too.
func startKafkaCluster(t *testing.T) (nodes []*process, addrs []string) {
	nodes = newCluster(t, 3, "cluster_formation.target_cluster_size_hint = 3\n")
	for _, n := range nodes {
		addrs = append(addrs, n.listenForKafka())
	}
	startAll(nodes)
	return nodes, addrs
}

// TestKafkaCluster kills each of three nodes in turn under the load of Kafka's clients, and then stops one as an
// operator does. Some clients follow the metadata, and the others reach only one node. Package kafkaload has the
// checks. The long form also freezes each node, and waits until the group has replaced the member of a missing node.
func TestKafkaCluster(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	long.OnlyIn(t, "crash")
	t.Parallel()
	nodes, addrs := startKafkaCluster(t)
	routes := []*kafkaload.Route{kafkaload.Direct(dialKafka, addrs...)}
	for _, addr := range addrs {
		routes = append(routes, kafkaload.Through(dialKafka, addr))
	}
	load := kafkaload.Start(t, routes...)
	signal := func(s syscall.Signal) func(*process) { return func(p *process) { p.cmd.Process.Signal(s) } }
	meanwhile := long.Pick(load.Acknowledged, load.Progress)
	for _, fault := range []struct {
		name       string
		nodes      int
		begin, end func(*process)
	}{
		{"kill", 3, (*process).kill, (*process).start},
		{"stop", long.Pick(1, 3), (*process).stop, (*process).start},
		{"freeze", long.Pick(0, 3), signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
	} {
		for i, n := range nodes[:fault.nodes] {
			load.AwaitCopies()
			load.Progress()
			t.Logf("%s node %d", fault.name, i+1)
			fault.begin(n)
			meanwhile(routes[1+i])
			fault.end(n)
		}
	}
	load.Progress()
	load.Finish()
}

// TestKafkaAbandonedCommit has a client give up a commit at a frozen node, and commit a higher offset at another node.
// The first node must not take the group back when it goes on.
func TestKafkaAbandonedCommit(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	long.OnlyIn(t, "crash")
	t.Parallel()
	nodes, addrs := startKafkaCluster(t)
	direct := kafkaload.Direct(dialKafka, addrs...).Client(t, kafkaload.ByName())
	kafkaload.CreateTopic(t, direct)
	request := func(offset int64) *kmsg.OffsetCommitRequest {
		topic := kmsg.OffsetCommitRequestTopic{
			Topic: kafkaload.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}},
		}
		return &kmsg.OffsetCommitRequest{
			Version: 2, Group: kafkaload.Group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic},
		}
	}
	commit := func(offset int64) {
		wait.UntilNil(t, "a commit", func() error {
			resp, err := request(offset).RequestWith(t.Context(), direct)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		})
	}
	expect := func(want int64) {
		t.Helper()
		var got int64
		wait.UntilNil(t, "the committed offset", func() (err error) {
			got, err = kafkaload.Committed(t.Context(), direct, 0)
			return err
		})
		if got != want {
			t.Fatalf("the group is at %d, want %d", got, want)
		}
	}
	commit(1)
	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: kafkaload.Group}).RequestWith(t.Context(), direct)
	nodes[0].must(nil, err)
	leads := func(addr string) bool { return strings.HasSuffix(addr, fmt.Sprint(":", found.Port)) }
	leader := slices.IndexFunc(addrs, leads)
	direct = kafkaload.Through(dialKafka, addrs[leader]).Client(t, kafkaload.ByName())
	other := (leader + 1) % len(nodes)
	p := nodes[other]
	c, err := net.Dial("tcp", addrs[other])
	p.must(nil, err)
	defer c.Close()
	send := func(offset int64) {
		_, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request(offset), 1))
		p.must(nil, err)
	}
	send(2)
	_, err = c.Read(make([]byte, 1)) // the connection is logged in
	p.must(nil, err)

	p.cmd.Process.Signal(syscall.SIGSTOP)
	var status syscall.WaitStatus
	_, err = syscall.Wait4(p.cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
	p.must(nil, err)
	send(3)
	c.(*net.TCPConn).CloseWrite() // for the node that is a hang-up, and the test still sees the end of the request
	commit(4)
	p.cmd.Process.Signal(syscall.SIGCONT)
	io.Copy(io.Discard, c)
	expect(4)

	direct = kafkaload.Through(dialKafka, addrs[other]).Client(t, kafkaload.ByName())
	commit(0) // a client that waits for the answer may go back
	expect(0)
}
