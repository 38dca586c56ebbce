package mgmt_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

// three starts a cluster of three nodes, named 0@test to 2@test. changes may adapt their settings.
func three(t *testing.T, changes ...func(*config.Config)) (hosts [3]*host) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	var seeds []string
	for range hosts {
		seeds = append(seeds, freeport.Addr())
	}
	var all sync.WaitGroup
	for i := range hosts {
		cfg := config.Default()
		cfg.DataDir = t.TempDir()
		cfg.NodeName = fmt.Sprintf("%d@test", i)
		cfg.Listeners = []config.Listener{{Name: "test", Addr: "127.0.0.1:0"}}
		cfg.Management.IP, cfg.Management.Port = "127.0.0.1", "0"
		cfg.Prometheus.Port, cfg.Health.Port = "", ""
		streamclient.Listen(cfg)
		cfg.Cluster = config.Cluster{Secret: "a secret of the tests alone", Listen: seeds[i],
			TLS: config.ClusterSecretTLS, Role: config.DiskNode, Seeds: seeds, Size: 3, RetryInterval: 20}
		for _, change := range changes {
			change(cfg)
		}
		all.Go(func() {
			n, err := node.Start(context.Background(), bubble.Machine(t), cfg, logging.New())
			if err != nil {
				t.Error(err)
				return
			}
			hosts[i] = &host{t: t, node: n, amqp: "amqp://guest:guest@" + n.Addrs()[0].String() + "/",
				url: "http://" + n.ManagementAddr().String()}
		})
	}
	all.Wait()
	t.Cleanup(func() {
		for _, h := range hosts {
			if h != nil {
				all.Go(h.node.Close)
			}
		}
		all.Wait()
	})
	if t.Failed() {
		t.FailNow()
	}
	return hosts
}

// TestCluster checks that any node shows the whole cluster, and performs actions on objects of any node.
func TestCluster(t *testing.T) { bubble.Run(t, testCluster) }

func testCluster(t *testing.T) {
	hosts := three(t)
	hosts[0].must(201, "PUT", "/api/policies/%2F/ha", `{"pattern": "^mirrored", "definition": {"ha-mode": "all"}}`)
	hosts[0].must(201, "PUT", "/api/users/modest", `{"password": "modest", "tags": "management"}`)
	closed := fillCluster(t, hosts[:])
	agree(t, hosts[:], wholeCluster)
	actOnOthers(t, hosts[:], closed[2])
	loseNodes(t, hosts[:])
}

// fillCluster declares queues and consumers on all nodes. It returns the channels that report the end of each node's
// publishing connection.
func fillCluster(t *testing.T, hosts []*host) (closed []chan *amqp.Error) {
	for i, h := range hosts { // each has a queue with i+2 messages; a consumer on the next node holds one
		name, ch := fmt.Sprint("q", i), dial(t, h.amqp)
		if _, err := ch.QueueDeclare(name, true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(ch.QueueBind(name, name, "amq.direct", false, nil), ch.Confirm(false)); err != nil {
			t.Fatal(err)
		}
		for range i + 2 {
			m := amqp.Publishing{DeliveryMode: 2, Body: []byte(name)}
			d, err := ch.PublishWithDeferredConfirm("amq.direct", name, false, false, m)
			if err != nil || !d.Wait() {
				t.Fatalf("not confirmed: %v", err)
			}
		}
		next := dial(t, hosts[(i+1)%3].amqp)
		if err := next.Qos(1, 0, false); err != nil {
			t.Fatal(err)
		}
		got, err := next.Consume(name, "of "+name, false, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		<-got
		closed = append(closed, ch.NotifyClose(make(chan *amqp.Error, 1)))
	}
	if _, err := dial(t, hosts[1].amqp).QueueDeclare("mirrored", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	return closed
}

// agree waits until all of these nodes give the wanted responses to GET.
func agree(t *testing.T, hosts []*host, want map[string]string) {
	t.Helper()
	for path, want := range want {
		for i, h := range hosts {
			wait.UntilNil(t, "the expected response", func() error {
				got := h.do("GET", path, "").body
				if reflect.DeepEqual(parse[any](t, got), parse[any](t, want)) {
					return nil
				}
				return fmt.Errorf("node %d says of %s\n%s\nwant\n%s", i, path, got, want)
			})
		}
	}
}

// wholeCluster are the responses of every node after fillCluster.
var wholeCluster = map[string]string{
	"/api/nodes?columns=name,running,type": `[{"name": "0@test", "running": true, "type": "disc"},
			{"name": "1@test", "running": true, "type": "disc"},
			{"name": "2@test", "running": true, "type": "disc"}]`,
	"/api/nodes?columns=lease,queues_led,queues_held,queues_behind": `[
			{"lease": true, "queues_led": 1, "queues_held": 2, "queues_behind": 0},
			{"lease": true, "queues_led": 2, "queues_held": 2, "queues_behind": 0},
			{"lease": true, "queues_led": 1, "queues_held": 2, "queues_behind": 0}]`,
	"/api/queues/%2F/mirrored?columns=mirror_details": `{"mirror_details": [
			{"node": "0@test", "messages_behind": 0}, {"node": "2@test", "messages_behind": 0}]}`,
	"/api/nodes/1@test?columns=name,being_drained": `{"name": "1@test", "being_drained": false}`,
	"/api/nodes/2@test/memory?columns=memory.atom": `{"memory": {"atom": 0}}`,
	"/api/overview?columns=queue_totals.messages":  `{"queue_totals": {"messages": 9}}`,
	"/api/overview?columns=object_totals": `{"object_totals": {
			"channels": 7, "connections": 7, "consumers": 3, "exchanges": 8, "queues": 4}}`,
	"/api/overview?columns=message_stats.publish":     `{"message_stats": {"publish": 9}}`,
	"/api/vhosts/%2F?columns=messages_unacknowledged": `{"messages_unacknowledged": 3}`,
	"/api/vhosts?columns=cluster_state": `[{"cluster_state": {
			"0@test": "running", "1@test": "running", "2@test": "running"}}]`,
	"/api/exchanges/%2F/amq.direct?columns=message_stats.publish_out": `{"message_stats": {"publish_out": 9}}`,
	"/api/queues?columns=name,node,messages,consumers": `[
			{"name": "mirrored", "node": "1@test", "messages": 0, "consumers": 0},
			{"name": "q0", "node": "0@test", "messages": 2, "consumers": 1},
			{"name": "q1", "node": "1@test", "messages": 3, "consumers": 1},
			{"name": "q2", "node": "2@test", "messages": 4, "consumers": 1}]`,
	"/api/queues?page=2&page_size=1&sort=messages&sort_reverse=true&name=q&columns=name": `{
			"filtered_count": 3, "item_count": 1, "items": [{"name": "q1"}],
			"page": 2, "page_count": 3, "page_size": 1, "total_count": 4}`,
	"/api/queues/%2F/q2/peek/2?columns=payload,message_count,redelivered": `{
			"payload": "q2", "message_count": 1, "redelivered": false}`,
	"/api/queues/%2F/mirrored?columns=members,online,state": `{
			"members": ["1@test", "0@test", "2@test"], "online": ["1@test", "0@test", "2@test"], "state": "running"}`,
	"/api/queues/%2F/mirrored?columns=synchronised_slave_nodes": `{
			"synchronised_slave_nodes": ["0@test", "2@test"]}`,
	"/api/queues/%2F/q1?columns=messages_ready,consumer_details.consumer_tag," +
		"consumer_details.channel_details.node": `{
			"messages_ready": 2,
			"consumer_details": [{"consumer_tag": "of q1", "channel_details": {"node": "2@test"}}]}`,
	"/api/consumers?sort=consumer_tag&columns=queue.name": `[
			{"queue": {"name": "q0"}}, {"queue": {"name": "q1"}}, {"queue": {"name": "q2"}}]`,
	"/api/connections?sort=node&columns=node": `[
			{"node": "0@test"}, {"node": "0@test"}, {"node": "1@test"}, {"node": "1@test"}, {"node": "1@test"},
			{"node": "2@test"}, {"node": "2@test"}]`,
	"/api/channels?sort=node&sort_reverse=true&page=1&page_size=1&columns=node": `{
			"filtered_count": 7, "item_count": 1, "items": [{"node": "2@test"}],
			"page": 1, "page_count": 7, "page_size": 1, "total_count": 7}`,
	"/api/health/checks/alarms":                       `{"status": "ok"}`,
	"/api/health/checks/node-is-mirror-sync-critical": `{"status": "ok"}`,
	"/api/health/checks/node-is-quorum-critical":      `{"status": "ok"}`,
	"/api/health/checks/reached-target-cluster-size":  `{"status": "ok"}`,
}

// actOnOthers checks that requests that concern only one node's objects also work for those of the others. closed
// reports the end of a connection to the last node.
func actOnOthers(t *testing.T, hosts []*host, closed chan *amqp.Error) {
	if a := hosts[0].as("modest", "GET", "/api/connections", ""); a.body != "[]" {
		t.Errorf("a user sees others' connections: %s", a.body)
	}
	a := send(t, hosts[0].url, "", "GET", "/api/overview", "", http.Header{"Warren-Operator": {"rmq-cli"}})
	if a.status != 401 {
		t.Errorf("whoever says that he is a node is believed: %d", a.status)
	}
	hosts[0].must(404, "DELETE", "/api/connections/nobody", "")
	hosts[0].must(404, "GET", "/api/nodes/3@test", "")
	var names []string
	wait.UntilNil(t, "the expected response", func() error { // a busy node may fail to answer once
		names = nil
		for _, c := range parse[[]struct{ Name, Node string }](t, hosts[0].do("GET", "/api/connections", "").body) {
			if c.Node == "2@test" {
				names = append(names, url.PathEscape(c.Name))
			}
		}
		if len(names) != 2 {
			return fmt.Errorf("the connections of one node: %v", names)
		}
		return nil
	})
	for _, name := range names {
		hosts[0].must(200, "GET", "/api/connections/"+name+"/channels", "")
		hosts[0].must(204, "DELETE", "/api/connections/"+name, "")
	}
	if err := <-closed; err == nil || err.Code != 320 {
		t.Errorf("the connection was closed with %v", err)
	}
	messages := `{"count": 5, "ackmode": "ack_requeue_true", "encoding": "auto"}`
	got := parse[[]struct{ Payload string }](t, hosts[0].must(200, "POST", "/api/queues/%2F/q2/get", messages).body)
	if len(got) != 3 || got[0].Payload != "q2" {
		t.Errorf("there are %q", got)
	}
	hosts[0].must(204, "DELETE", "/api/queues/%2F/q2/contents", "")
	hosts[0].must(204, "DELETE", "/api/queues/%2F/q1", "")
	hosts[0].must(204, "POST", "/api/queues/%2F/mirrored/actions", `{"action": "sync"}`)
	agree(t, hosts[:1], map[string]string{"/api/queues/%2F/mirrored?columns=leader": `{"leader": "1@test"}`})
}

// loseNodes stops two nodes, one after the other.
func loseNodes(t *testing.T, hosts []*host) {
	// A node that has ended is shown as not running, and its queues as down.
	hosts[2].node.Close()
	agree(t, hosts[:2], map[string]string{
		"/api/nodes?columns=name,running": `[
			{"name": "0@test", "running": true}, {"name": "1@test", "running": true},
			{"name": "2@test", "running": false}]`,
		"/api/health/checks/node-is-quorum-critical?columns=status":            `{"status": "failed"}`,
		"/api/health/checks/reached-target-cluster-size?columns=online,target": `{"online": 2, "target": 3}`,
		"/api/nodes/2@test?columns=name,running,lease,queues_behind": `{
			"name": "2@test", "running": false, "lease": false, "queues_behind": 1}`,
		"/api/queues?columns=name,state,messages": `[
			{"name": "mirrored", "state": "running", "messages": 0},
			{"name": "q0", "state": "running", "messages": 2}, {"name": "q2", "state": "down"}]`,
		"/api/queues/%2F/mirrored?columns=slave_nodes": `{"slave_nodes": ["0@test"]}`,
		"/api/queues/%2F/mirrored?columns=mirror_details": `{
			"mirror_details": [{"node": "0@test", "messages_behind": 0}]}`,
		"/api/queues/%2F/mirrored?columns=recoverable_slaves": `{
			"recoverable_slaves": ["0@test", "2@test"]}`,
		"/api/queues/%2F/q2?columns=node,online": `{"node": "2@test", "online": []}`,
	})

	// The node will return with its queues: they must not be reported as deleted.
	const down = "home node of durable queue 'q2' in vhost '/' is down or inaccessible"
	wait.UntilNil(t, "the expected response", func() error { // a busy node may report that it is cut off
		_, err := dial(t, hosts[0].amqp).QueueDelete("q2", false, false, false)
		if err == nil {
			t.Fatal("a queue whose node is gone is deleted, says AMQP")
		}
		a := hosts[0].do("DELETE", "/api/queues/%2F/q2", "")
		if !strings.Contains(err.Error(), down) || a.status != 404 || !strings.Contains(a.body, down) {
			return fmt.Errorf("deleting a queue whose node is gone: %v, %d %s", err, a.status, a.body)
		}
		return nil
	})

	// Queues that accept no messages are shown as such, because there are too few replicas or too few nodes.
	hosts[0].must(204, "PUT", "/api/policies/%2F/ha",
		`{"pattern": "^mirrored", "definition": {"ha-mode": "all", "min-in-sync": 3}}`)
	agree(t, hosts[:2], map[string]string{
		"/api/queues?columns=name,state": `[{"name": "mirrored", "state": "minority"},
			{"name": "q0", "state": "running"}, {"name": "q2", "state": "down"}]`,
	})
	hosts[1].node.Close()
	agree(t, hosts[:1], map[string]string{
		"/api/queues?columns=name,state": `[{"name": "mirrored", "state": "minority"},
			{"name": "q0", "state": "minority"}, {"name": "q2", "state": "down"}]`,
	})
}
