package interop

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/wait"
)

var outageFlag = flag.String("outage", "", "run TestOutage with the faults whose names contain this text; . for all")

// An outage is a fault that passes. run returns when it has passed.
type outage struct {
	name    string
	run     func(*outageCluster)
	planned bool // no application may notice it
}

var outages = []outage{
	{name: "no majority", run: (*outageCluster).loseMajority},
	{name: "frozen node", run: (*outageCluster).freeze},
	{name: "full queue", run: (*outageCluster).fill},
	{name: "balancer", run: (*outageCluster).moveLeaders, planned: true},
}

// recoveryTimeout is how long a client may need after a fault. Paho doubles its pauses up to two minutes.
const recoveryTimeout = 3 * time.Minute

// TestOutage takes the usual clients, all at once and with their default settings, through faults that pass. After each
// fault every client must have gone on by itself or have told its application, and its consumer must have all confirmed
// messages in order. The test prints a table of the results.
func TestOutage(t *testing.T) {
	if *outageFlag == "" {
		t.Skip("takes minutes: make outage")
	}
	starts := make([]func(addresses []string) *journal, len(outageClients))
	for i, c := range outageClients {
		starts[i] = c.prepare(t, c.name)
	}
	nodes := startOutageCluster(t)
	var journals []*journal
	for i, c := range outageClients {
		journals = append(journals, starts[i](nodes.addresses(c.protocol)))
	}
	head, rows := "| client |", make([]string, len(journals))
	for i, j := range journals {
		rows[i] = "| " + outageClients[i].title + " |"
		if err := j.awaitRecovery(0, time.Now().Add(wait.Limit)); err != nil {
			t.Fatalf("%s before any fault: %v", outageClients[i].title, err)
		}
	}
	for _, o := range outages {
		if *outageFlag != "." && !strings.Contains(o.name, *outageFlag) {
			continue
		}
		for _, j := range journals {
			j.takeNotices()
		}
		o.run(nodes)
		head += " " + o.name + " |"
		for i, result := range judge(t, o, journals) {
			rows[i] += " " + result + " |"
		}
	}
	fmt.Printf("%s confirmed |\n%s|\n", head, strings.Repeat("|---", strings.Count(head, "|")))
	for i, row := range rows {
		fmt.Printf("%s %d |\n", row, journals[i].countConfirmed())
	}
}

// judge waits for the clients after a fault, and returns their cells of the table.
func judge(t *testing.T, o outage, journals []*journal) (results []string) {
	deadline, sent := time.Now().Add(recoveryTimeout), make([]int, len(journals))
	for i, j := range journals {
		sent[i] = j.lastSent()
	}
	for i, j := range journals {
		c, err := outageClients[i], j.awaitRecovery(sent[i], deadline)
		n := j.takeNotices()
		switch {
		case err != nil:
		case o.planned && n.String() != wentOn, c.retriesAll && n.failed > 0:
			err = fmt.Errorf("the application must not notice the fault, but: %v", n)
		}
		if err != nil {
			t.Errorf("%s, %s: %v", c.title, o.name, err)
			results = append(results, "**FAILED**")
		} else {
			results = append(results, n.String())
		}
	}
	return results
}

// An outageNode is a node with a port for each protocol.
type outageNode struct {
	member
	data      string
	listeners map[string]string // addresses, by protocol
	settings  []string
	process   *os.Process
}

type outageCluster struct {
	t     *testing.T
	nodes [3]outageNode
}

// startOutageCluster starts three nodes, and declares a topic or a quorum queue for each client that needs one.
func startOutageCluster(t *testing.T) *outageCluster {
	c := &outageCluster{t: t}
	peers := []string{freeport.Addr(), freeport.Addr(), freeport.Addr()}
	for i := range c.nodes {
		n := &c.nodes[i]
		n.member = member{name: fmt.Sprintf("node%d@test", i+1), amqp: freeport.Addr(), api: freeport.Addr()}
		n.data, n.listeners = t.TempDir(), map[string]string{"AMQP": n.amqp}
		n.settings = append(clusterSettings(peers, i, n.member), "WARREN_STREAM__LISTENERS__TCP=none")
		for _, protocol := range []string{"MQTT", "STOMP", "KAFKA"} {
			n.listeners[protocol] = freeport.Addr()
			n.settings = append(n.settings, "WARREN_"+protocol+"__LISTENERS__TCP__1="+n.listeners[protocol])
		}
		c.start(n)
	}
	c.awaitNodes()
	admin := kafkarequest.Dial(t, c.nodes[0].listeners["KAFKA"])
	for _, client := range outageClients {
		switch client.protocol {
		case "KAFKA":
			admin.CreateTopic(client.name, 1)
		case "AMQP", "STOMP":
			c.declare(client.name, client.name, amqp091.Table{"x-queue-type": "quorum"})
		}
	}
	return c
}

func (c *outageCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *outageCluster) start(n *outageNode) {
	cmd := brokerCommand(c.t, n.data, n.amqp, n.settings...)
	n.kill = serve(c.t, cmd, n.amqp)
	n.process = cmd.Process
}

// awaitNodes returns when all nodes serve clients.
func (c *outageCluster) awaitNodes() {
	for _, n := range c.nodes {
		n.dial(c.t).Close()
	}
}

func (c *outageCluster) addresses(protocol string) (list []string) {
	for _, n := range c.nodes {
		list = append(list, n.listeners[protocol])
	}
	return list
}

// declare declares a durable queue, and binds it to amq.topic.
func (c *outageCluster) declare(name, key string, args amqp091.Table) {
	conn := c.nodes[0].dial(c.t)
	defer conn.Close()
	ch, err := conn.Channel()
	c.check(err)
	_, err = ch.QueueDeclare(name, true, false, false, false, args)
	c.check(err)
	c.check(ch.QueueBind(name, key, "amq.topic", false, nil))
}

// call calls the management API of the first node, and returns the body of a successful response.
func (c *outageCluster) call(method, path, body string) ([]byte, error) {
	request, err := http.NewRequest(method, "http://guest:guest@"+c.nodes[0].api+"/api/"+path, strings.NewReader(body))
	c.check(err)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, answer)
	}
	return answer, err
}

func (c *outageCluster) mustCall(method, path, body string) []byte {
	c.t.Helper()
	answer, err := c.call(method, path, body)
	c.check(err)
	return answer
}

// loseMajority kills two nodes, and starts them again after 25 seconds.
func (c *outageCluster) loseMajority() {
	c.nodes[2].kill()
	c.nodes[1].kill()
	<-time.After(25 * time.Second)
	c.start(&c.nodes[1])
	c.start(&c.nodes[2])
	c.awaitNodes()
}

// freeze suspends the second node for 20 seconds. Before that it gives the node all leaders.
func (c *outageCluster) freeze() {
	n := &c.nodes[1]
	c.transferAll(n)
	c.check(n.process.Signal(syscall.SIGSTOP))
	<-time.After(20 * time.Second)
	c.check(n.process.Signal(syscall.SIGCONT))
}

// fill binds a queue without room beside the clients' queues. A topic of Kafka is never full, so afterwards the vhost
// is full for a while.
func (c *outageCluster) fill() {
	c.declare("full", "#", amqp091.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	<-time.After(8 * time.Second)
	c.mustCall("DELETE", "queues/%2F/full", "")
	c.mustCall("PUT", "vhost-limits/%2F/max-bytes", `{"value": 1}`)
	<-time.After(8 * time.Second)
	c.mustCall("DELETE", "vhost-limits/%2F/max-bytes", "")
}

// moveLeaders gives all leaders to each node in turn. The balancer then moves some back, and a rebalance the others.
func (c *outageCluster) moveLeaders() {
	moved := 0
	for i := range c.nodes {
		moved += c.transferAll(&c.nodes[i])
		<-time.After(4 * time.Second)
		c.mustCall("POST", "rebalance/queues", "{}")
		<-time.After(2 * time.Second)
	}
	if moved == 0 {
		c.t.Error("no leader was moved")
	}
}

// transferAll moves the leaders of all mirrored queues to a node, and returns how many have had another leader. The
// balancer may move the first leaders back before the last has arrived.
func (c *outageCluster) transferAll(to *outageNode) (moved int) {
	type listed struct {
		Name, Node string
		Exclusive  bool
	}
	var queues []listed
	c.check(json.Unmarshal(c.mustCall("GET", "queues/%2F", ""), &queues))
	queues = slices.DeleteFunc(queues, func(q listed) bool { return q.Exclusive || q.Node == to.name })
	for _, q := range queues {
		name := "%2F/" + url.PathEscape(q.Name)
		wait.UntilNil(c.t, "the move of "+q.Name, func() error {
			c.check(json.Unmarshal(c.mustCall("GET", "queues/"+name, ""), &q))
			if q.Node == to.name {
				return nil
			}
			_, err := c.call("PUT", "warren/leaders/"+name, fmt.Sprintf(`{"node": %q}`, to.name))
			return fmt.Errorf("%s leads; the request to move: %v", q.Node, err)
		})
	}
	return len(queues)
}
