package torture

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestRocketMQ breaks each node in each way, under the load of applications with Spring's starter and with the Go
// client. They run on a fourth host, and have either the three nodes or HAProxy as their name servers.
//
// An application in testdata gets a name, the name of its instance, and the name servers. It sends the numbers of four
// keys to the topic NAME_steps, and repeats each number until it is confirmed. It sends those of a fifth key to
// NAME_orders, in transactions. It rolls some of these back, and leaves some decisions to the broker's checks. Two
// instances share the consumption of both topics. They print these lines:
//
//	confirmed KEY N   the broker has confirmed the message, or the application's database has its commit
//	aborted KEY N     the database has its rollback
//	got KEY N         a delivery
func TestRocketMQ(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	if *only == "" {
		t.Skip("make torture FAULT=rocketmq runs it")
	}
	for _, name := range []string{"rocketmq", "rocketmq-haproxy"} {
		if regexp.MustCompile(*only).MatchString(name) {
			t.Run(name, func(t *testing.T) { tortureRocketMQ(t, name, strings.HasSuffix(name, "haproxy")) })
		}
	}
}

func tortureRocketMQ(t *testing.T, name string, proxied bool) {
	s, programs := newHosts(t, name, *seed), buildApplications(t)
	clients, err := s.addHost()
	s.must(err)
	s.settings += "loopback_users.guest = false\ncluster_formation.target_cluster_size_hint = 3\n" +
		"rocketmq.listeners.tcp.1 = 9876\n"
	var servers []string
	for i, h := range s.net.Hosts[:3] {
		servers = append(servers, h.IP+":9876")
		more := ""
		if proxied {
			more = "warren.proxy_protocol.trusted.1 = " + clients.IP + "\n"
		}
		s.nodes = append(s.nodes, newNode(t, h, i, s.logs, s.settings+more))
		s.start(i)
	}
	if proxied {
		servers = []string{s.startHAProxy(clients)}
	}
	s.awaitCopies()
	var ledgers []*ledger
	for _, library := range []string{"spring", "go"} {
		s.createTopics(clients, servers[0], library+"_steps", library+"_orders")
		ledgers = append(ledgers, s.startApplication(clients, library, programs[library], strings.Join(servers, ";")))
	}
	progress := func(ledgers ...*ledger) {
		for _, l := range ledgers {
			l.mark()
		}
		for _, l := range ledgers {
			wait.UntilNil(t, l.library+" gets on", l.gotOn)
		}
	}
	progress(ledgers...)
	defer func() { // also after a failure
		for _, l := range ledgers {
			l.report(t)
		}
	}()
	first := s.rng.IntN(3)
	for _, fault := range s.nodeFaults(clients) {
		for _, l := range ledgers {
			l.begin(fault.name)
		}
		for round := range 3 {
			i := (first + round) % 3
			s.say("node %d is %s", i+1, fault.name)
			fault.begin(i)
			if fault.name == "frozen" && !proxied {
				// The Java client stays with a node that accepts connections, as the kernel of a frozen one does.
				progress(ledgers[1])
			} else {
				progress(ledgers...)
			}
			s.say("the fault ends")
			fault.end(i)
			s.awaitCopies()
			progress(ledgers...)
		}
	}
	for _, l := range ledgers {
		l.mark()
		wait.UntilNil(t, l.library+" has all confirmed messages", l.complete)
	}
}

// A nodeFault is a fault of one node, which may end at any time.
type nodeFault struct {
	name       string
	begin, end func(node int)
}

func (s *scene) nodeFaults(clients *hosts.Host) []nodeFault {
	reconnect := func(int) { s.cut() }
	isolate := func(i int) {
		h := s.net.Hosts[i]
		ways := append(s.between(s.around(i)), hosts.Way{From: h, To: clients}, hosts.Way{From: clients, To: h})
		s.must(s.net.Cut(ways...))
	}
	signal := func(sig syscall.Signal) func(int) { return func(i int) { s.nodes[i].signal(sig) } }
	return []nodeFault{
		{"cut off from the other nodes", func(i int) { s.cut(s.around(i)...) }, reconnect},
		{"frozen", signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
		{"cut off from nodes and clients", isolate, reconnect},
		{"killed", s.kill, s.start},
	}
}

// awaitCopies returns when all nodes run, and the queues can do without any one of them.
func (s *scene) awaitCopies() {
	for _, n := range s.nodes {
		wait.UntilNil(s.t, "the cluster can do without "+n.name, func() error {
			var nodes []struct{ Running bool }
			err := n.api("GET", "nodes?columns=running", &nodes)
			if err != nil || len(nodes) < 3 || !nodes[0].Running || !nodes[1].Running || !nodes[2].Running {
				return fmt.Errorf("it has the nodes %v, error %v", nodes, err)
			}
			return n.api("GET", "health/checks/node-is-quorum-critical", nil)
		})
	}
}

func (s *scene) createTopics(from *hosts.Host, server string, topics ...string) {
	for _, topic := range topics {
		wait.UntilNil(s.t, topic+" is created", func() error {
			nc, err := from.Dial(s.t.Context(), "tcp", server)
			if err != nil {
				return err
			}
			defer nc.Close()
			answer, err := rocketmqclient.New(nc).Call(rocketmqclient.CreateTopic(topic, 4))
			if err == nil && answer.Code != 0 {
				err = fmt.Errorf("answer %d %q", answer.Code, answer.Remark)
			}
			return err
		})
	}
}

// buildApplications returns the commands of the applications, by their libraries.
func buildApplications(t *testing.T) map[string][]string {
	if _, err := exec.LookPath("mvn"); err != nil {
		t.Skip("needs a JDK and Maven")
	}
	dir := t.TempDir()
	for _, step := range [][]string{
		{"go", "build", "-C", "testdata/rocketmq-go", "-buildvcs=false", "-o", dir + "/client", "."},
		{"mvn", "--quiet", "--batch-mode", "--file", "testdata/rocketmq-spring/pom.xml", "dependency:copy-dependencies",
			"-DoutputDirectory=" + dir},
		{"javac", "-proc:none", "-cp", dir + "/*", "-d", dir, "testdata/rocketmq-spring/Client.java"},
	} {
		if out, err := exec.Command(step[0], step[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", step, err, out)
		}
	}
	return map[string][]string{
		"go": {dir + "/client"},
		"spring": {"java", "-Xmx300m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", dir + ":" + dir + "/*",
			"Client"},
	}
}

// startApplication starts the instances of an application. They share one pipe, which keeps the order of their lines.
func (s *scene) startApplication(h *hosts.Host, library string, argv []string, servers string) *ledger {
	l := newLedger(library)
	in, out, err := os.Pipe()
	s.must(err)
	defer out.Close()
	go func() { // ends with the instances
		defer in.Close()
		for lines := bufio.NewScanner(in); lines.Scan(); {
			l.record(lines.Text())
		}
	}()
	for i := range instances {
		instance := fmt.Sprint(library, i+1)
		cmd := exec.Command(argv[0], append(argv[1:], library, instance, servers)...)
		cmd.Env = append(os.Environ(), "JDK_JAVA_OPTIONS=-Duser.home="+filepath.Join(s.logs, instance)) // for its log
		cmd.Stdout = out
		s.run(h, instance, cmd)
	}
	return l
}

// run starts a program that ends with the test. Its log is beside those of the nodes.
func (s *scene) run(h *hosts.Host, name string, cmd *exec.Cmd) {
	log, err := os.Create(filepath.Join(s.logs, name+".log"))
	s.must(err)
	defer log.Close()
	cmd.Stderr = log
	s.must(h.Start(cmd))
	s.t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
}

// startHAProxy starts a load balancer with the checks of examples/mirror, and returns its address.
func (s *scene) startHAProxy(h *hosts.Host) string {
	if _, err := exec.LookPath("haproxy"); err != nil {
		s.t.Skip("needs apt-get install haproxy")
	}
	conf := `global
	log stderr format raw daemon
defaults
	mode tcp
	log global
	timeout connect 2s
	timeout check 2s
	timeout client 3h
	timeout server 3h
	option redispatch 1
listen rocketmq
	bind :9876
	balance leastconn
	option tcp-check
	tcp-check connect port 15673
	tcp-check send "GET /readyz HTTP/1.0\r\n\r\n"
	tcp-check expect rstring "^HTTP/1.[01] 200"
	default-server check inter 2s fastinter 500 rise 2 fall 2 on-marked-down shutdown-sessions send-proxy-v2
`
	for i, n := range s.nodes {
		conf += fmt.Sprintf("\tserver node%d %s:9876\n", i+1, n.host.IP)
	}
	file := filepath.Join(s.t.TempDir(), "haproxy.cfg")
	s.must(os.WriteFile(file, []byte(conf), 0o600))
	s.run(h, "haproxy", exec.Command("haproxy", "-db", "-f", file))
	return h.IP + ":9876"
}
