// Package linktest provides brokers for the tests of links: Warrens that can be restarted and killed, a RabbitMQ, and a
// proxy that can break connections between them. Packages that use it call Main in TestMain.
package linktest

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/conformance"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A Site is a broker, with the addresses for its clients and operators.
type Site struct {
	T     testing.TB
	Addr  string // for AMQP
	URI   string // URI for AMQP, with user and password but no vhost
	API   *client.Client
	VHost string // used by Channel and Put

	MQTT, STOMP string // addresses; "" if the broker has no such port

	warren *warren // nil for a RabbitMQ
}

// Start starts a Warren until the end of the test. name is the cluster's name; settings are pairs of key and value.
func Start(t testing.TB, name string, settings ...string) *Site {
	t.Helper()
	s := &Site{T: t, VHost: "/", warren: newWarren(t, name, settings)}
	s.begin()
	t.Cleanup(s.warren.stop)
	return s
}

// StartCluster starts a cluster called name until the end of the test.
func StartCluster(t testing.TB, name string, nodes int) []*Site {
	t.Helper()
	settings := []string{"warren.cluster_secret", "a secret of tests only"}
	addrs := make([]string, nodes)
	for i := range addrs {
		addrs[i] = freeport.Addr()
		settings = append(settings, fmt.Sprint("cluster_formation.classic_config.nodes.", i+1), addrs[i])
	}
	sites := make([]*Site, nodes)
	apis, errs := make([]string, nodes), make([]error, nodes)
	var starting sync.WaitGroup // in parallel, because no node is ready before most of them run
	for i := range sites {
		node := fmt.Sprintf("node%d@localhost", i+1)
		own := append(slices.Clip(settings), "warren.cluster_listen", addrs[i], "warren.node_name", node)
		w := newWarren(t, name, own)
		sites[i] = &Site{T: t, VHost: "/", warren: w}
		t.Cleanup(w.stop)
		starting.Go(func() { apis[i], errs[i] = w.start() })
	}
	starting.Wait()
	for i, s := range sites {
		s.Must(errs[i])
		s.began(apis[i])
	}
	return sites
}

func (s *Site) begin() {
	s.T.Helper()
	api, err := s.warren.start()
	s.Must(err)
	s.began(api)
}

func (s *Site) began(api string) {
	s.T.Helper()
	s.Addr = s.warren.addr
	s.URI = "amqp://guest:guest@" + s.Addr
	s.connect("http://guest:guest@" + api)
}

func (s *Site) connect(url string) {
	s.T.Helper()
	api, err := client.New(client.Options{URL: url})
	s.Must(err)
	s.T.Cleanup(api.Close)
	s.API = api
}

// Restart stops the broker, if it is running, and starts it again with the same address and data.
func (s *Site) Restart() {
	s.T.Helper()
	s.Stop()
	s.begin()
}

// Stop stops the broker until the next Restart, or until the end of the test.
func (s *Site) Stop() { s.warren.stop() }

// Kill kills the broker's process.
func (s *Site) Kill() { s.warren.kill() }

// Environment variables with the address of a RabbitMQ for the tests. If they are not set, the tests start the
// installed one.
const (
	rabbitAddr = "WARREN_CONFORMANCE_RABBITMQ_ADDR"
	rabbitAPI  = "WARREN_CONFORMANCE_RABBITMQ_API"
)

var rabbitVersion = flag.String("rabbitmq", conformance.Version, "version of the RabbitMQ at the other end")

// RabbitMQ returns a RabbitMQ with the plugins for federation and shovels, and a new vhost for the test. It skips the
// test if there is none. The flag -rabbitmq chooses the version.
func RabbitMQ(t testing.TB) *Site {
	t.Helper()
	if addr, api := os.Getenv(rabbitAddr), os.Getenv(rabbitAPI); addr != "" && api != "" {
		return rabbitAt(t, addr, api)
	}
	return RabbitMQVersion(t, *rabbitVersion)
}

// RabbitMQVersion is RabbitMQ for one of the versions in package conformance.
func RabbitMQVersion(t testing.TB, version string) *Site {
	t.Helper()
	long.OnlyIn(t, "links")
	b := conformance.StartRabbitMQVersion(t, version)
	return rabbitAt(t, b.Addr, b.Management)
}

// RabbitMQWithDevices is RabbitMQ with the plugins for MQTT and STOMP too. A RabbitMQ that the environment names counts
// as having neither.
func RabbitMQWithDevices(t testing.TB) *Site {
	t.Helper()
	if os.Getenv(rabbitAddr) != "" {
		return RabbitMQ(t)
	}
	long.OnlyIn(t, "links")
	b := conformance.StartRabbitMQDevices(t, *rabbitVersion)
	s := rabbitAt(t, b.Addr, b.Management)
	s.MQTT, s.STOMP = b.MQTT, b.STOMP
	return s
}

func rabbitAt(t testing.TB, addr, api string) *Site {
	t.Helper()
	s := &Site{T: t, Addr: addr, URI: "amqp://guest:guest@" + addr}
	s.connect("http://guest:guest@" + strings.TrimPrefix(api, "http://"))
	wait.Until(s.T, "the management API answers", func() bool {
		return s.API.Get(t.Context(), "/overview", new(map[string]any)) == nil
	})
	return s.In(t, fmt.Sprint(strings.ReplaceAll(t.Name(), "/", "-"), time.Now().UnixNano()))
}

// In returns the same broker for another test, with a new vhost until the end of that test.
func (s *Site) In(t testing.TB, vhost string) *Site {
	t.Helper()
	in := *s
	in.T, in.VHost = t, vhost
	in.Must(in.API.Put(t.Context(), Path("vhosts", vhost), map[string]any{}))
	t.Cleanup(func() { in.API.Delete(context.Background(), Path("vhosts", vhost)) })
	all := map[string]any{"configure": ".*", "write": ".*", "read": ".*"}
	in.Must(in.API.Put(t.Context(), Path("permissions", vhost, "guest"), all))
	return &in
}

// IsRabbitMQ4 reports whether the broker is a RabbitMQ 4.
func (s *Site) IsRabbitMQ4() bool {
	s.T.Helper()
	var overview struct {
		Version string `json:"rabbitmq_version"`
	}
	s.Must(s.API.Get(s.T.Context(), "/overview?columns=rabbitmq_version", &overview))
	return strings.HasPrefix(overview.Version, "4.")
}

// Path returns a URL path in which each name follows a slash.
func Path(names ...string) string { return client.Path(names...) }

// Path returns the vhost as part of a URI.
func (s *Site) Path() string { return Path(s.VHost) }

// Must fails the test if err is not nil.
func (s *Site) Must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// Parameter sets a parameter of a component.
func (s *Site) Parameter(component, name string, value any) {
	s.T.Helper()
	s.Must(s.API.Put(s.T.Context(), Path("parameters", component, s.VHost, name), map[string]any{"value": value}))
}

// Check makes the broker check a parameter, and returns the faults, one per line.
func (s *Site) Check(component string, value any) (faults string) {
	s.T.Helper()
	var steps []struct {
		Step, Reason string
		OK           bool
	}
	path := Path("warren", "check", component, s.VHost)
	s.Must(s.API.Post(s.T.Context(), path, map[string]any{"value": value}, &steps))
	if len(steps) == 0 {
		s.T.Fatal("nothing was tried")
	}
	for _, st := range steps {
		if !st.OK {
			faults += st.Step + ": " + st.Reason + "\n"
		}
	}
	return faults
}

// Channel opens a client's channel until the end of the test.
func (s *Site) Channel() *amqp.Channel {
	s.T.Helper()
	c, err := amqp.DialConfig(s.URI, amqp.Config{Vhost: s.VHost})
	s.Must(err)
	s.T.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	s.Must(err)
	return ch
}

// Queue declares a durable queue.
func (s *Site) Queue(name string) {
	s.T.Helper()
	_, err := s.Channel().QueueDeclare(name, true, false, false, false, nil)
	s.Must(err)
}

// Put publishes n persistent messages with consecutive numbers, beginning with first, and waits for their confirms.
func (s *Site) Put(exchange, key string, first, n int) {
	s.T.Helper()
	ch := s.Channel()
	s.Must(ch.Confirm(false))
	var all []*amqp.DeferredConfirmation
	for i := range n {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: fmt.Append(nil, first+i)}
		c, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		s.Must(err)
		all = append(all, c)
	}
	for _, c := range all {
		if !c.Wait() {
			s.T.Fatal("a message is not confirmed")
		}
	}
}

// PutWith publishes a message with the given headers and no body, and waits for its confirm.
func (s *Site) PutWith(exchange, key string, headers amqp.Table) {
	s.T.Helper()
	ch := s.Channel()
	s.Must(ch.Confirm(false))
	c, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{Headers: headers})
	s.Must(err)
	if !c.Wait() {
		s.T.Fatal("the message is not confirmed")
	}
}

// Arrived consumes from a queue, which may not exist yet, until it has received n different messages. It returns how
// often each arrived.
func (s *Site) Arrived(queue string, n int) map[string]int {
	s.T.Helper()
	wait.Until(s.T, "there is a queue "+queue, func() bool { return s.Ready(queue) >= 0 })
	got := make(map[string]int)
	ch := s.Channel()
	in, err := ch.Consume(queue, "", true, false, false, false, nil)
	s.Must(err)
	late := time.After(wait.Limit)
	for len(got) < n {
		select {
		case d, ok := <-in:
			if !ok {
				s.T.Fatalf("the consumer has ended after %d messages", len(got))
			}
			got[string(d.Body)]++
		case <-late:
			s.T.Fatalf("there came %d messages, not %d: %.200s", len(got), n, fmt.Sprint(got))
		}
	}
	s.Must(ch.Close())
	return got
}

// Ready returns the number of ready messages in a queue, -1 if the queue does not exist.
func (s *Site) Ready(queue string) int {
	s.T.Helper()
	c, err := amqp.DialConfig(s.URI, amqp.Config{Vhost: s.VHost})
	s.Must(err)
	defer c.Close()
	ch, err := c.Channel()
	s.Must(err)
	q, err := ch.QueueDeclarePassive(queue, false, false, false, false, nil)
	if err != nil {
		return -1
	}
	return q.Messages
}
