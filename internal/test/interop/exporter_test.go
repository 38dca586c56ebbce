package interop

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
)

// exporterTimeout is the time for all objects to appear in the exporter: RabbitMQ updates its statistics every 5
// seconds, and links need a moment.
const exporterTimeout = 3 * time.Minute

// runExporter runs the Prometheus exporter that reads RabbitMQ's management API, with all its modules. Its metrics of a
// broker with a client, a federated exchange and a shovel have to be those of RabbitMQ 3.13.7: names, labels, and the
// values of constant metrics.
func runExporter(t *testing.T) {
	long.OnlyIn(t, "interop")
	src := filepath.Join(sources, "rabbitmq_exporter")
	key := digest(t, filepath.Join(src, "go.mod"), filepath.Join(src, "go.sum"))
	dir := cached(t, "rabbitmq_exporter", key, func(dir string) {
		must(t, src, "go", "build", "-o", dir+"/", "github.com/kbudde/rabbitmq_exporter")
	})
	want, err := os.ReadFile(filepath.Join(src, "metrics.txt"))
	if err != nil {
		t.Fatal(err)
	}
	addr, api := os.Getenv("WARREN_INTEROP_ADDR"), os.Getenv("WARREN_INTEROP_API")
	if addr == "" {
		api = freeport.Addr()
		addr = startBroker(t, "WARREN_MANAGEMENT__TCP__IP=127.0.0.1", "WARREN_MANAGEMENT__TCP__PORT="+port(api))
	} else if api == "" {
		t.Skip("WARREN_INTEROP_API does not say where the broker's management API is")
	}
	work(t, addr, api)

	own := freeport.Addr()
	cmd := exec.Command(filepath.Join(dir, "rabbitmq_exporter"))
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "RABBIT_URL=http://"+api, "PUBLISH_ADDR=127.0.0.1", "PUBLISH_PORT="+port(own),
		"RABBIT_CAPABILITIES=compat", // uses JSON
		"RABBIT_EXPORTERS=exchange,node,overview,queue,aliveness,connections,shovel,federation,memory")
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		cmd.Process.Kill()
		cmd.Wait()
		if t.Failed() {
			t.Logf("the exporter says:\n%s", lastLines(log.String(), 40))
		}
	}()

	got := ""
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for late := time.After(exporterTimeout); got != string(want); {
		select {
		case <-tick.C:
			got = series(t, "http://"+own+"/metrics", names(t, api))
		case <-late:
			t.Fatalf("the metrics differ from RabbitMQ's:\n%s", difference(string(want), got))
		}
	}
}

// work creates an object of each kind that the exporter reads. The client stays connected until t ends.
func work(t *testing.T, addr, api string) {
	uri := "amqp://guest:guest@" + addr
	for path, body := range map[string]string{
		"parameters/federation-upstream/%2F/self": `{"value": {"uri": "` + uri + `", "exchange": "source"}}`,
		"policies/%2F/federated": `{"pattern": "^events$", 
			"definition": {"federation-upstream-set": "all"}}`,
		"policies/%2F/short":   `{"pattern": "^orders$", "definition": {"max-length": 10}}`,
		"exchanges/%2F/events": `{"type": "topic", "durable": true}`,
		"exchanges/%2F/source": `{"type": "topic", "durable": true}`,
		"queues/%2F/orders":    `{"durable": true}`,
		"queues/%2F/from":      `{"durable": true}`,
		"parameters/shovel/%2F/mover": `{"value": {"src-protocol": "amqp091", "src-uri": "` + uri + `",
			"src-queue": "from",
			"dest-protocol": "amqp091", "dest-uri": "` + uri + `", "dest-queue": "to"}}`,
	} {
		if _, err := call("PUT", "http://"+api+"/api/"+path, body); err != nil {
			t.Fatal(err)
		}
	}
	c, err := amqp.Dial(uri)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	err = ch.QueueBind("orders", "order.#", "events", false, nil)
	order := amqp.Publishing{Body: []byte("order"), DeliveryMode: amqp.Persistent}
	for n := 0; err == nil && n < 3; n++ {
		err = ch.Publish("events", "order.new", false, false, order)
	}
	if err == nil {
		err = ch.Qos(1, 0, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	deliveries, err := ch.Consume("orders", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := (<-deliveries).Ack(false); err != nil {
		t.Fatal(err)
	}
}

// call sends a request with the credentials of the default user.
func call(method, url, body string) (string, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.SetBasicAuth("guest", "guest")
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = fmt.Errorf("%s %s: %s %s", method, url, resp.Status, answer)
	}
	return string(answer), err
}

// names returns a Replacer for the labels that differ between brokers, or between moments: which queues are idle.
func names(t *testing.T, api string) *strings.Replacer {
	answer, err := call("GET", "http://"+api+"/api/overview", "")
	var overview struct {
		Node    string
		Erlang  string `json:"erlang_version"`
		Cluster string `json:"cluster_name"`
	}
	if err == nil {
		err = json.Unmarshal([]byte(answer), &overview)
	}
	if err != nil {
		t.Fatal(err)
	}
	return strings.NewReplacer(`cluster="`+overview.Cluster+`"`, `cluster="CLUSTER"`, overview.Node, "NODE",
		overview.Erlang, "ERLANG", `state="idle"`, `state="running"`)
}

// steady are the metrics whose values are compared too.
var steady = []string{"rabbitmq_up", "rabbitmq_module_up", "rabbitmq_queue_messages", "rabbitmq_queue_consumers",
	"rabbitmq_running", "rabbitmq_shovel_state", "rabbitmq_federation_state", "rabbitmq_aliveness_info",
	"rabbitmq_partitions"}

// left are the metrics that depend on idle queues, and those of federation's connections inside the broker, of which
// RabbitMQ reports little.
var left = regexp.MustCompile(`^rabbitmq_queue_idle_since_seconds|^rabbitmq_connection_.*user="(none|rmq-internal)"`)

// series returns the exporter's metrics without values, except for steady ones: a line each, sorted.
func series(t *testing.T, url string, same *strings.Replacer) string {
	page, err := call("GET", url, "")
	if err != nil {
		return err.Error() // the exporter is not ready yet
	}
	var lines []string
	for line := range strings.Lines(page) {
		if !strings.HasPrefix(line, "rabbitmq_") || left.MatchString(line) {
			continue
		}
		at := strings.LastIndexByte(line, ' ')
		id, value := same.Replace(line[:at]), strings.TrimSpace(line[at:])
		if name, _, _ := strings.Cut(id, "{"); slices.Contains(steady, name) {
			id += " " + value
		}
		lines = append(lines, id+"\n")
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// difference returns the lines that are only in one of the two texts.
func difference(want, got string) string {
	lines := map[string]string{}
	for line := range strings.Lines(want) {
		lines[line] = "missing: "
	}
	for line := range strings.Lines(got) {
		if _, both := lines[line]; both {
			delete(lines, line)
		} else {
			lines[line] = "extra: "
		}
	}
	var out strings.Builder
	for _, line := range slices.Sorted(maps.Keys(lines)) {
		out.WriteString(lines[line] + line)
	}
	return out.String()
}
