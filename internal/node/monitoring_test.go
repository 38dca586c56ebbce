package node

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// monitored returns the settings of a node with metrics and health checks, on free ports.
func monitored(t *testing.T) *config.Config {
	cfg := settings(t)
	cfg.Prometheus.IP, cfg.Prometheus.Port = "127.0.0.1", "0"
	cfg.Health.IP, cfg.Health.Port = "127.0.0.1", "0"
	return cfg
}

// address returns where a node's service listens.
func (n *Node) address(t *testing.T, protocol string) string {
	for _, s := range n.services {
		if s.protocol == protocol {
			return "http://" + s.addr.String()
		}
	}
	t.Fatalf("there is no service %s", protocol)
	return ""
}

func get(t *testing.T, url string) (status int, body string) {
	t.Helper()
	r, err := bubble.HTTP(t).Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, string(b)
}

func TestMonitoring(t *testing.T) { bubble.Run(t, testMonitoring) }

func testMonitoring(t *testing.T) {
	cfg := monitored(t)
	n, err := Start(t.Context(), bubble.Machine(t), cfg, logging.New())
	if err != nil {
		t.Fatal(err)
	}
	metrics, health := n.address(t, "http/prometheus"), "http://"+n.healthAddr.String()
	c, err := bubble.DialAMQP(t, "amqp://guest:guest@"+n.Addrs()[0].String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	roundTrip(t, c)
	_, page := get(t, metrics+"/metrics")
	for _, line := range []string{
		`rabbitmq_connections 1`,
		`rabbitmq_queues 1`,
		`rabbitmq_global_messages_received_total{protocol="amqp091"} 1`,
		`rabbitmq_global_messages_delivered_get_auto_ack_total{protocol="amqp091",queue_type="rabbit_classic_queue"} 1`,
		`rabbitmq_auth_attempts_succeeded_total{protocol="amqp091"} 1`,
	} {
		if !strings.Contains(page, "\n"+line+"\n") {
			t.Errorf("there is no line %q", line)
		}
	}
	_, id, _ := strings.Cut(page, "rabbitmq_cluster_permanent_id=")
	id, _, _ = strings.Cut(id, ",")
	if len(id) < 20 {
		t.Errorf("the cluster's id is %s", id)
	}
	if status, body := get(t, health+"/readyz"); status != 200 || body != "ok\n" {
		t.Errorf("a node that serves clients is not ready: %d %s", status, body)
	}
	n.diskAlarm(store.Alarm{Kind: store.AlarmFailed, On: true})
	for late := time.Now().Add(5 * time.Minute); ; time.Sleep(10 * time.Millisecond) { // the node looks once a second
		status, body := get(t, health+"/readyz")
		if status == 503 && body == "nothing can be written: it cannot be written\n" {
			break
		}
		if time.Now().After(late) {
			t.Fatalf("a node whose disk fails: %d %s", status, body)
		}
	}
	if status, _ := get(t, health+"/healthz"); status != 200 {
		t.Errorf("a node whose disk fails is alive: %d", status)
	}

	c.Close()
	n.Close()
	again := start(t, cfg)
	if _, page := get(t, again.address(t, "http/prometheus")+"/metrics"); !strings.Contains(page, id) {
		t.Error("the cluster has another id after a restart")
	}
}
