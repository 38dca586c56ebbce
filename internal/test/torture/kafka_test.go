package torture

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/warrenmq/warren/internal/test/kafkaload"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestKafka breaks each node in turn under the load of Kafka's clients, which run on a fourth host. Some clients follow
// the metadata, and the others reach only one node. Package kafkaload has the checks.
func TestKafka(t *testing.T) {
	const name = "kafka"
	if *only == "" || !regexp.MustCompile(*only).MatchString(name) {
		t.Skip("make torture FAULT=kafka runs it")
	}
	s := newHosts(t, name, *seed)
	var addrs []string
	for i, h := range s.net.Hosts {
		addrs = append(addrs, fmt.Sprint(h.IP, ":9092"))
		more := "loopback_users.guest = false\ncluster_formation.target_cluster_size_hint = 3\n"
		s.nodes = append(s.nodes, newNode(t, h, i, s.logs, s.settings+more+"kafka.listeners.tcp.1 = "+addrs[i]+"\n"))
		s.start(i)
	}
	clients, err := s.addHost()
	s.must(err)
	routes := []*kafkaload.Route{kafkaload.Direct(clients.Dial, addrs...)}
	for _, addr := range addrs {
		routes = append(routes, kafkaload.Through(clients.Dial, addr))
	}
	load := kafkaload.Start(t, routes...)
	post := func(action string) func(int) {
		return func(i int) {
			wait.UntilNil(t, action, func() error { return s.nodes[i].api("POST", "warren/"+action, nil) })
		}
	}
	first := s.rng.IntN(3)
	killed, drained := nodeFault{"killed", s.kill, s.start}, nodeFault{"drained", post("drain"), post("revive")}
	for round, fault := range append(s.nodeFaults(clients), killed, killed, drained) {
		load.AwaitCopies()
		load.Progress()
		i := (first + round) % 3
		s.say("node %d is %s", i+1, fault.name)
		fault.begin(i)
		load.Progress(routes[1+i])
		s.say("the others have got on")
		fault.end(i)
	}
	load.Progress()
	load.Finish()
}
