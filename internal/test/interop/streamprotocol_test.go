package interop

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/wait"
)

// protocolChecks are the checks of every client of the stream protocol.
var protocolChecks = []string{
	"login", "tls", "create-delete", "confirm", "large-body", "sub-entries", "deduplication", "offsets",
	"stored-offsets", "filter", "deletion", "single-active", "super-hash", "super-key", "super-single-active",
	"to-amqp", "from-amqp", "sub-entries-to-amqp",
}

var failoverChecks = []string{"confirms", "consumer", "stream", "sequences", "stored-offset"}

var streamClients = []client{
	goClient("stream-go", append([]string{"stats"}, protocolChecks...),
		"main.go", "checks.go", "super.go", "amqp.go", "failover.go"),
	javaClient("stream-java", append([]string{"stats"}, protocolChecks...),
		"Client.java", "Fixture.java", "Checks.java", "Failover.java"),
	pythonClient("rstream", protocolChecks), // it cannot ask for statistics
}

// runStreamProtocol runs the official clients of the stream protocol, side by side. Each publishes to a stream in a
// cluster, whose leader is then killed. While they wait to reconnect, they make their other checks at a single node.
func runStreamProtocol(t *testing.T) {
	certificates := filepath.Join(root, "testdata", "tls")
	plain, secure := freeport.Addr(), freeport.Addr()
	addr := startBroker(t, "WARREN_MANAGEMENT__TCP__PORT=none",
		"WARREN_STREAM__LISTENERS__TCP__1="+plain, "WARREN_STREAM__LISTENERS__SSL__1="+secure,
		"WARREN_SSL_OPTIONS__CERTFILE="+filepath.Join(certificates, "server_cert.pem"),
		"WARREN_SSL_OPTIONS__KEYFILE="+filepath.Join(certificates, "server_key.pem"))
	nodes := startCluster(t)
	for _, c := range streamClients {
		for _, m := range nodes { // the other nodes get as many streams, or the cluster would move leaders to them
			m.declare(t, c.name+"."+m.name)
		}
	}
	leader := nodes[0]

	// All clients are built before the first publishes, and all publish when the leader is killed. One that is skipped
	// or has failed does not keep the others waiting.
	var built, publishing, all sync.WaitGroup
	built.Add(len(streamClients))
	publishing.Add(len(streamClients))
	fault := sync.OnceFunc(func() {
		publishing.Wait()
		for _, c := range streamClients {
			if err := leader.leads(c.name + "." + leader.name); err != nil {
				t.Error(err)
			}
		}
		leader.kill()
	})
	for _, c := range streamClients {
		all.Go(func() {
			isBuilt, isPublishing := sync.OnceFunc(built.Done), sync.OnceFunc(publishing.Done)
			defer isBuilt()
			defer isPublishing()
			t.Run(c.name, func(t *testing.T) {
				argv, name := c.prepare(t), c.name+"."+leader.name
				isBuilt()
				built.Wait()
				failover := slices.Concat(argv, []string{"failover", name, "127.0.0.1"}, nodes.ports())
				results := startFailover(t, failover, failoverChecks, func() { isPublishing(); fault() })
				c.run(t, append(argv, "checks", name, "127.0.0.1", port(plain), port(secure), port(addr),
					filepath.Join(certificates, "ca_cert.pem"))...)
				t.Run("failover", results)
			})
		})
	}
	all.Wait()
}

// startFailover starts a program, calls fault when it publishes, and then closes its input. results waits for the
// program's end and reports its checks.
func startFailover(t *testing.T, argv, checks []string, fault func()) (results func(*testing.T)) {
	ctx, cancel := context.WithTimeout(t.Context(), programTimeout)
	t.Cleanup(cancel)
	cmd := command(ctx, t.TempDir(), programEnv, argv)
	var stdout, stderr strings.Builder
	cmd.Stderr = &stderr
	input, _ := cmd.StdinPipe() // an error is also one of Start
	output, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(output)
	for lines.Scan() && lines.Text() != "publishing" {
		fmt.Fprintln(&stdout, lines.Text())
	}
	fault()
	input.Close()
	return func(t *testing.T) {
		for lines.Scan() {
			fmt.Fprintln(&stdout, lines.Text())
		}
		err := cmd.Wait()
		report(t, checks, stdout.String(), stderr.String(), err)
	}
}

// A member is a node of a cluster, with its addresses.
type member struct {
	name, amqp, stream, api string
	kill                    func()
}

type cluster []member

// startCluster starts three nodes, and returns when all of them serve clients.
func startCluster(t *testing.T) (nodes cluster) {
	peers := []string{freeport.Addr(), freeport.Addr(), freeport.Addr()}
	for i := range peers {
		m := member{name: fmt.Sprintf("node%d@test", i+1), stream: freeport.Addr(), api: freeport.Addr()}
		settings := append(clusterSettings(peers, i, m), "WARREN_STREAM__LISTENERS__TCP__1="+m.stream)
		m.amqp, m.kill = startKillable(t, settings...)
		nodes = append(nodes, m)
	}
	for _, m := range nodes {
		m.dial(t).Close()
	}
	return nodes
}

// clusterSettings returns the settings of m, whose address for other nodes is peers[self].
func clusterSettings(peers []string, self int, m member) []string {
	settings := []string{
		"WARREN_CLUSTER_SECRET=a secret of tests only", "WARREN_CLUSTER_LISTEN=" + peers[self],
		"WARREN_NODE_NAME=" + m.name, "WARREN_MANAGEMENT__TCP__IP=127.0.0.1",
		"WARREN_MANAGEMENT__TCP__PORT=" + port(m.api),
	}
	for i, peer := range peers {
		settings = append(settings, fmt.Sprintf("WARREN_CLUSTER_FORMATION__CLASSIC_CONFIG__NODES__%d=%s", i+1, peer))
	}
	return settings
}

func (m member) dial(t *testing.T) *amqp091.Connection {
	conn, err := amqp091.DialConfig(amqpURL(m.amqp), amqp091.Config{Dial: amqp091.DefaultDial(startTimeout)})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// ports returns the ports of the stream protocol.
func (c cluster) ports() (ports []string) {
	for _, m := range c {
		ports = append(ports, port(m.stream))
	}
	return ports
}

// declare declares a stream, and returns when m leads it and all three nodes have a copy.
func (m member) declare(t *testing.T, name string) {
	conn := m.dial(t)
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		_, err = ch.QueueDeclare(name, true, false, false, false, amqp091.Table{
			"x-queue-type": "stream", "x-queue-leader-locator": "client-local", "x-initial-cluster-size": 3,
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	wait.UntilNil(t, "the stream's copies", func() error { return m.leads(name) })
}

// leads returns an error unless m leads a stream that has three copies.
func (m member) leads(name string) error {
	response, err := http.Get("http://guest:guest@" + m.api + "/api/queues/%2F/" + name)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var got struct {
		Leader string
		Online []string
	}
	err = json.NewDecoder(response.Body).Decode(&got)
	if err != nil || got.Leader != m.name || len(got.Online) < 3 {
		return fmt.Errorf("stream %s has %+v, want the leader %s and three copies; error: %v", name, got, m.name, err)
	}
	return nil
}
