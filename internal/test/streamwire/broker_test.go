package streamwire

import (
	"context"
	"flag"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/conformance"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/long"
)

var full = flag.Bool("full", false, "also run the tests that take long: RabbitMQ, a cluster, and larger floods")

// onlyFull skips a test unless -full is set.
func onlyFull(t testing.TB) {
	if !*full {
		t.Skip("make conformance runs this test")
	}
}

func TestMain(m *testing.M) {
	long.ExitIfShort()
	leak.Main(m)
}

// A broker is a Warren or a RabbitMQ.
type broker struct {
	t      testing.TB
	oracle bool   // it is RabbitMQ
	remote bool   // another node has its streams
	addr   string // for the stream protocol
	api    *client.Client
	alarm  func(resource string, on bool)
}

func newBroker(t testing.TB, addr, management string) *broker {
	api := must(client.New(client.Options{URL: "http://guest:guest@" + management}))
	t.Cleanup(api.Close)
	return &broker{t: t, addr: addr, api: api}
}

// startWarren starts a node in this process, until the end of the test. settings are pairs of key and value.
func startWarren(t testing.TB, settings ...string) *broker {
	addr := freeport.Addr()
	settings = append([]string{"warren.data_dir", t.TempDir(), "listeners.tcp.test", freeport.Addr(),
		"stream.listeners.tcp.test", addr, "management.tcp.ip", "127.0.0.1", "management.tcp.port", "0",
		"prometheus.tcp.port", "none", "warren.health.port", "none"}, settings...)
	var sources config.Sources
	for i := 0; i < len(settings); i += 2 {
		sources.Flags = append(sources.Flags, config.Assignment{Where: "test", Key: settings[i], Value: settings[i+1]})
	}
	cfg, _, err := sources.Load()
	if err != nil {
		t.Fatal(err)
	}
	n, err := node.Start(context.Background(), machine.OS, cfg, logging.New())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	b := newBroker(t, addr, n.ManagementAddr().String())
	b.alarm = func(resource string, on bool) {
		b.call(map[bool]string{true: "PUT", false: "DELETE"}[on], "warren/alarms/"+resource, "")
	}
	return b
}

// startWitness starts a cluster of two nodes, and returns the one that keeps no streams.
func startWitness(t testing.TB, settings ...string) (b *broker) {
	addrs := []string{freeport.Addr(), freeport.Addr()}
	slices.Sort(addrs) // the node with the first address founds the cluster
	for i, role := range []string{"disc", "witness"} {
		b = startWarren(t, append(slices.Clip(settings), "warren.cluster_secret", "for tests only, all the same",
			"warren.cluster_listen", addrs[i], "warren.node_name", role+"@localhost",
			"cluster_formation.node_type", role, "cluster_formation.classic_config.nodes.1", addrs[0],
			"cluster_formation.classic_config.nodes.2", addrs[1])...)
	}
	b.remote = true
	return b
}

func startRabbitMQ(t testing.TB) *broker {
	r := conformance.StartRabbitMQStreams(t)
	b := newBroker(t, r.Stream, r.Management)
	b.oracle = true
	b.alarm = func(resource string, on bool) {
		args := map[string]map[bool]string{
			"disk":   {true: "set_disk_free_limit 1000000GB", false: "set_disk_free_limit 50MB"},
			"memory": {true: "set_vm_memory_high_watermark 0", false: "set_vm_memory_high_watermark 0.4"},
		}
		if err := r.Ctl(strings.Fields(args[resource][on])...); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.Ctl("await_startup"); err != nil { // of the plugins
		t.Fatal(err)
	}
	return b
}

// call calls the management API. Deleting something that does not exist succeeds.
func (b *broker) call(method, path, body string) {
	err := b.api.Do(context.Background(), client.Request{Method: method, Path: "/" + path, In: strings.NewReader(body),
		Header: http.Header{"Content-Type": {"application/json"}}})
	if err != nil && (method != "DELETE" || client.Refused(err) != http.StatusNotFound) {
		b.t.Errorf("%s %s: %v", method, path, err)
	}
}

// prepare creates the vhost and the user that clients use by default.
func (b *broker) prepare() {
	b.call("PUT", "vhosts/v", "{}")
	b.call("PUT", "users/u", `{"password": "p", "tags": ""}`)
	b.call("PUT", "permissions/v/u", `{"configure": ".*", "write": ".*", "read": ".*"}`)
}
