// Package monitoring_test runs Prometheus with this directory's files against a Warren. Every alert, every panel of the
// dashboard and the dashboards that RabbitMQ's users have must find the metrics that they query.
package monitoring_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	management "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// broker starts a node and returns the address of its metrics. The node has an object of each kind: a queue without a
// consumer, one that drops messages, unroutable messages, redeliveries, a refused login, a stream without a consumer,
// one whose consumer is stuck, a vhost with quotas, and traffic that continues until the test ends.
func broker(t *testing.T) (metrics string) {
	t.Helper()
	cfg := config.Default()
	cfg.DataDir = t.TempDir()
	cfg.Management.Port, cfg.Health.Port = "", ""
	cfg.Prometheus.IP, cfg.Prometheus.Port = "127.0.0.1", "0"
	cfg.Listeners = []config.Listener{{Addr: "127.0.0.1:0"}}
	cfg.Management.TLSIP, cfg.Management.TLSPort = "127.0.0.1", "0" // for the metric of its certificate
	cfg.Management.TLS.CertFile = "../../testdata/tls/server_cert.pem"
	cfg.Management.TLS.KeyFile = "../../testdata/tls/server_key.pem"
	cfg.ClusterName = "rabbits"
	kafka, mqtt := freeport.Addr(), freeport.Addr()
	cfg.PortsOf("kafka").Listeners = []config.Listener{{Addr: kafka}}
	cfg.PortsOf("mqtt").Listeners = []config.Listener{{Addr: mqtt}}
	cfg.Doctor.Threshold = time.Second
	n, err := node.Start(context.Background(), machine.OS, cfg, logging.New())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	api, err := management.New(management.Options{Dir: cfg.DataDir})
	if err == nil {
		defer api.Close()
		err = backup.RecordSuccess(t.Context(), api)
	}
	if err != nil {
		t.Fatal(err)
	}
	abandon(t, kafka, mqtt)
	addr := n.Addrs()[0].String()
	if _, err := client.Dial("amqp://guest:wrong@" + addr); err == nil {
		t.Fatal("a wrong password is taken")
	}
	ctx, stop := context.WithCancel(context.Background())
	over := make(chan error, 1)
	go func() { over <- traffic(ctx, addr) }()
	t.Cleanup(func() {
		stop()
		if err := <-over; err != nil {
			t.Error(err)
		}
	})
	for _, l := range n.Listeners() {
		if l.Protocol == "http/prometheus" {
			throttle(t, api, l.Addr.String())
			return l.Addr.String()
		}
	}
	t.Fatal("there are no metrics")
	return ""
}

// abandon leaves a Kafka group with records to read, an MQTT session and a retained message.
func abandon(t *testing.T, kafka, mqtt string) {
	t.Helper()
	k := kafkarequest.Dial(t, kafka)
	k.CreateTopic("clicks", 1)
	k.Produce("clicks", 0, k.NewProducer(), 0, "a", "b", "c")
	k.Commit("billing", "clicks", 0, 0)
	device, _, err := mqttclient.Dial(mqtt, mqttclient.Options{ClientID: "pump", Expiry: 3600})
	if err != nil {
		t.Fatal(err)
	}
	device.Subscribe(1, nil, "cmd/#")
	device.Publish(mqttclient.Publish{Topic: []byte("state"), Payload: []byte("on"), Retain: true, QoS: 1, ID: 1})
	device.Next()
	device.Next()
	device.Disconnect(mqttclient.Success, nil)
}

// throttle adds a vhost with quotas, and publishes there until the metrics say that a publish has waited.
func throttle(t *testing.T, api *management.Client, metrics string) {
	t.Helper()
	post := func(path, body string) {
		if err := api.Post(t.Context(), path, strings.NewReader(body), nil); err != nil {
			t.Fatal(err)
		}
	}
	post("/definitions?strict=true", `{"vhosts": [{"name": "limited"}], "parameters": [{"vhost": "limited",
		"component": "vhost-limits", "name": "limits", "value": {"max-publish-bytes-rate": 10, "max-bytes": 1000}}]}`)
	wait.Until(t, "a publish waits", func() bool {
		post("/exchanges/limited/amq.fanout/publish",
			`{"routing_key": "", "payload": "seven b", "payload_encoding": "string", "properties": {}}`)
		r, err := http.Get("http://" + metrics + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		page, _ := io.ReadAll(r.Body) // an incomplete page causes another round
		return strings.Contains(string(page), "warren_quota_throttled_seconds_total")
	})
}

func traffic(ctx context.Context, addr string) error {
	c, err := client.Dial("amqp://guest:guest@" + addr)
	if err != nil {
		return err
	}
	defer c.Close()
	ch, err := c.Channel()
	if err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	for name, args := range map[string]client.Table{
		"waiting": nil, "small": {"x-max-length": int32(1)}, "busy": nil,
		"log": {"x-queue-type": "stream"}, "stuck": {"x-queue-type": "stream", "x-max-length-bytes": int32(100)},
	} {
		if _, err := ch.QueueDeclare(name, true, false, false, false, args); err != nil {
			return err
		}
	}
	if _, err := ch.QueueDeclare("group", true, false, false, false, client.Table{"x-subscribe": "log"}); err != nil {
		return err
	}
	deliveries, err := ch.Consume("busy", "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	undecided := client.Publishing{Headers: client.Table{"x-transaction-id": "open", "x-transaction": "prepare"}}
	if err := ch.Publish("", "waiting", false, false, undecided); err != nil {
		return err
	}
	if err := ch.Qos(1, 0, false); err != nil {
		return err
	}
	if _, err := ch.Consume("stuck", "", false, false, false, false, nil); err != nil {
		return err
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case d := <-deliveries:
			if d.Redelivered {
				err = d.Ack(false)
			} else {
				err = d.Nack(false, true)
			}
		case <-tick.C:
			for _, key := range []string{"waiting", "small", "busy", "log", "stuck", "nowhere"} {
				m := client.Publishing{DeliveryMode: 2, Body: []byte("message")}
				if e := ch.Publish("", key, false, false, m); e != nil {
					err = e
				}
			}
		}
		if err != nil {
			return err
		}
	}
}

// otherPages adds the pages that the example does not scrape.
const otherPages = `
  - job_name: per-object
    metrics_path: /metrics/per-object
    static_configs: [{targets: ["%s"]}]
  - job_name: every-family
    metrics_path: /metrics/detailed
    params: {family: [%s]}
    static_configs: [{targets: ["%s"]}]
`

// families returns the families of /metrics/detailed, which lists them in its answer to a request for an unknown one.
func families(t *testing.T, addr string) []string {
	t.Helper()
	r, err := http.Get("http://" + addr + "/metrics/detailed?family=nothing")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	answer, err := io.ReadAll(r.Body)
	_, list, ok := strings.Cut(strings.TrimSpace(string(answer)), "there are ")
	if err != nil || !ok {
		t.Fatalf("no families are named: %v %s", err, answer)
	}
	return strings.Split(list, ", ")
}

// prometheus starts a server with this directory's files, which scrapes addr often, and returns the server's address.
func prometheus(t *testing.T, addr string) string {
	t.Helper()
	program, err := exec.LookPath("prometheus")
	if err != nil {
		t.Skip("needs Prometheus: apt-get install prometheus")
	}
	dir := t.TempDir()
	for _, name := range []string{"prometheus.yml", "alerts.yml"} {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(b), "localhost:15692", addr)
		text = strings.ReplaceAll(text, "_interval: 15s", "_interval: 250ms")
		if name == "prometheus.yml" {
			text += fmt.Sprintf(otherPages, addr, strings.Join(families(t, addr), ", "), addr)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(program,
		"--config.file="+filepath.Join(dir, "prometheus.yml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"),
		"--web.listen-address=127.0.0.1:0")
	log, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM)
		cmd.Wait()
	})
	listening := regexp.MustCompile(`Listening on.*address=(127\.0\.0\.1:\d+)`)
	var said strings.Builder
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if m := listening.FindStringSubmatch(lines.Text()); m != nil {
			go io.Copy(io.Discard, log) // ends with the process
			ready(t, "http://"+m[1]+"/-/ready")
			return "http://" + m[1]
		}
		fmt.Fprintln(&said, lines.Text())
	}
	t.Fatalf("prometheus does not listen:\n%s", said.String())
	return ""
}

// ready waits until url answers 200.
func ready(t *testing.T, url string) {
	t.Helper()
	for deadline := time.Now().Add(wait.Limit); ; <-time.After(20 * time.Millisecond) {
		r, err := http.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		if r.StatusCode == http.StatusOK {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: %s", url, r.Status)
		}
	}
}

// call sends a request to the server's API.
func call(t *testing.T, url string, answer any) {
	t.Helper()
	r, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if err := json.NewDecoder(r.Body).Decode(answer); err != nil {
		t.Fatal(err)
	}
}

// ask evaluates a query and returns the number of its values.
func ask(t *testing.T, server, query string) int {
	t.Helper()
	var answer struct {
		Error string
		Data  struct{ Result []any }
	}
	call(t, server+"/api/v1/query?query="+url.QueryEscape(query), &answer)
	if answer.Error != "" {
		t.Errorf("%s\n%s", query, answer.Error)
		return -1
	}
	return len(answer.Data.Result)
}

// want waits until each of the queries has a value.
func want(t *testing.T, server string, queries map[string]string) {
	t.Helper()
	for deadline := time.Now().Add(wait.Limit); len(queries) > 0; {
		for what, q := range queries {
			if ask(t, server, q) != 0 {
				delete(queries, what)
			}
		}
		if len(queries) > 0 && time.Now().After(deadline) {
			for what, q := range queries {
				t.Errorf("%s: nothing is known of %s", what, q)
			}
			return
		}
		<-time.After(100 * time.Millisecond)
	}
}

func TestMonitoring(t *testing.T) {
	needs.Protocols(t, needs.Kafka, needs.MQTT)
	server := prometheus(t, broker(t))
	t.Run("pages", func(t *testing.T) { pages(t, server) })
	t.Run("alerts", func(t *testing.T) { alerts(t, server) })
	t.Run("dashboard", func(t *testing.T) { dashboard(t, server) })
	t.Run("RabbitMQ's dashboards", func(t *testing.T) { rabbitmq(t, server) })
}

// pages checks that the server accepts each page completely: it would drop a page with an invalid or repeated sample.
func pages(t *testing.T, server string) {
	queries := map[string]string{}
	for _, job := range []string{"warren", "warren-queues", "per-object", "every-family"} {
		queries[job] = `up{job="` + job + `"} == 1 and on(job) scrape_samples_scraped > 10`
	}
	want(t, server, queries)
}

var comparison = regexp.MustCompile(` (==|<|>) `)

// alerts checks that each alert compares metrics that exist, and that the alerts with a cause on this node would be
// raised. No alert about queues may apply to a stream.
func alerts(t *testing.T, server string) {
	var answer struct {
		Data struct {
			Groups []struct {
				Name  string
				Rules []struct{ Name, Query string }
			}
		}
	}
	call(t, server+"/api/v1/rules", &answer)
	raised := map[string]bool{
		"WarrenMessagesLostUnroutable": true, "WarrenQueuesDrop": true, "WarrenQueueWithoutConsumer": true,
		"WarrenStreamConsumerBehindRetention": true, "WarrenStuckConsumer": true, "WarrenKafkaGroupAbandoned": true,
	}
	queries, backlogs := map[string]string{}, []string{}
	for _, g := range answer.Data.Groups {
		for _, r := range g.Rules {
			q := comparison.ReplaceAllString(r.Query, " $1 bool ") // has a value whether the comparison is true or not
			if q == r.Query {
				t.Errorf("%s compares nothing: %s", r.Name, q)
			}
			if g.Name == "warren-queues" {
				backlogs = append(backlogs, q)
			}
			if raised[r.Name] {
				q = r.Query
				delete(raised, r.Name)
			}
			queries[r.Name] = q
		}
	}
	if len(queries) < 10 || len(raised) > 0 {
		t.Errorf("%d alerts; not among them: %v", len(queries), raised)
	}
	want(t, server, queries)
	for _, q := range backlogs {
		if ask(t, server, "("+q+") and on (queue) warren_stream_next_offset") != 0 {
			t.Errorf("applies to streams: %s", q)
		}
	}
}

// TestRules checks the rules that depend on long times, with the series of testdata/rules.yml.
func TestRules(t *testing.T) {
	program, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("needs Prometheus: apt-get install prometheus")
	}
	if out, err := exec.Command(program, "test", "rules", "testdata/rules.yml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// dashboard checks that each panel of the dashboard has data.
func dashboard(t *testing.T, server string) {
	b, err := os.ReadFile("dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var d struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(b, &d); err != nil {
		t.Fatal(err)
	}
	queries := map[string]string{}
	for _, p := range d.Panels {
		for i, target := range p.Targets {
			queries[fmt.Sprintf("%s, query %d", p.Title, i+1)] = variables.Replace(target.Expr)
		}
	}
	if len(queries) < 30 {
		t.Errorf("only %d queries", len(queries))
	}
	want(t, server, queries)
}

// variables replaces Grafana's variables.
var variables = strings.NewReplacer("$__rate_interval", "10s", "$instance", ".*")

// RabbitMQ's own dashboards join every metric with the identity of the node. They show nothing if a metric is missing,
// or if a node does not have exactly one identity.
func rabbitmq(t *testing.T, server string) {
	const join = ` * on(instance, job) group_left(rabbitmq_cluster, rabbitmq_node) ` +
		`rabbitmq_identity_info{rabbitmq_cluster="rabbits", namespace="", rabbitmq_endpoint="aggregated"}`
	queries := map[string]string{}
	for name := range strings.FieldsSeq(`
		queue_messages_ready queue_messages_unacked connections channels queues consumers
		process_resident_memory_bytes resident_memory_limit_bytes disk_space_available_bytes
		disk_space_available_limit_bytes process_open_fds process_max_fds process_open_tcp_sockets
		process_max_tcp_sockets erlang_uptime_seconds build_info global_publishers global_consumers raft_term_total
		raft_log_commit_index raft_log_last_written_index raft_log_snapshot_index raft_entry_commit_latency_seconds
		raft_term raft_commit_index raft_last_written_index raft_snapshot_index raft_commit_latency_seconds`) {
		queries[name] = "sum(rabbitmq_" + name + join + ") by(rabbitmq_node)"
	}
	for name := range strings.FieldsSeq(`
		connections_opened connections_closed channels_opened channels_closed queues_declared queues_created
		queues_deleted global_messages_received global_messages_received_confirm global_messages_routed
		global_messages_confirmed global_messages_unroutable_dropped global_messages_unroutable_returned
		global_messages_delivered global_messages_delivered_consume_auto_ack
		global_messages_delivered_consume_manual_ack global_messages_delivered_get_auto_ack
		global_messages_delivered_get_manual_ack global_messages_get_empty global_messages_redelivered
		global_messages_acknowledged`) {
		queries[name] = "sum(rate(rabbitmq_" + name + "_total[10s])" + join + ") by(rabbitmq_node)"
	}
	queries["message sizes"] = `sum(rate(rabbitmq_message_size_bytes_bucket{le="100.0"}[10s])` + join + `)`
	want(t, server, queries)
}
