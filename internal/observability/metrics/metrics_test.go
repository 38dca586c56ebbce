package metrics

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/queue"
)

// fixture returns a Handler for a broker with a vhost of n queues that have one message each.
func fixture(t testing.TB, n int) *Handler {
	t.Helper()
	b := broker.New(broker.Options{ClusterName: "cluster", Log: slog.New(slog.DiscardHandler)})
	v, err := b.AddVHost("/")
	if err != nil {
		t.Fatal(err)
	}
	m := amqp.Compose("", "q", &amqp.Properties{}, []byte("body"))
	defer m.Release(1)
	for i := range n {
		q, _, err := v.DeclareQueue(broker.QueueSpec{Name: fmt.Sprint("queue-", i)}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		q.Submit([]queue.Event{queue.Publish(m, nil, 0)})
	}
	return New(Options{Broker: b, Node: "warren@host", ClusterID: "id", Version: "3.13.7",
		Links: func() []link.Status { return nil }})
}

// scrape parses a page as Prometheus does.
func scrape(t testing.TB, h http.Handler, path string) map[string]*dto.MetricFamily {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
	if w.Code != http.StatusOK {
		t.Fatalf("%s: %d %s", path, w.Code, w.Body)
	}
	seen := map[string]bool{}
	for line := range strings.Lines(w.Body.String()) {
		if !strings.HasPrefix(line, "# HELP") {
			if id, _, _ := strings.Cut(line, "} "); !strings.HasPrefix(line, "#") && seen[id] {
				t.Errorf("%s: twice: %s", path, line)
			} else {
				seen[id] = true
			}
		}
	}
	p := expfmt.NewTextParser(model.LegacyValidation)
	families, err := p.TextToMetricFamilies(bytes.NewReader(w.Body.Bytes()))
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return families
}

// excused are parts of names of RabbitMQ's metrics that Warren does not have, with the reason.
var excused = []struct{ part, why string }{
	{"_process_reductions_", "counts work of the Erlang machine"},
	{"rabbitmq_erlang_", "is about the Erlang machine"},
	{"rabbitmq_schema_db_", "is about Mnesia"},
	{"rabbitmq_queue_index_", "is about a file that Warren does not have"},
	{"rabbitmq_io_read_", "the message log counts messages that are read, not reads"},
	{"rabbitmq_io_write_time_", "is not measured: writes go to the page cache"},
	{"rabbitmq_io_seek_", "the message log does not seek"},
	{"rabbitmq_io_reopen_", "the message log does not reopen files"},
	{"rabbitmq_raft_log_last_applied_index", "nothing is applied"},
	{"rabbitmq_queue_process_memory_bytes", "a queue is no process"},
	{"rabbitmq_queue_head_message_timestamp", "warren_queue_oldest_message_age_seconds knows without publishers' help"},
	{"rabbitmq_connection_pending_packets", "what waits is counted in bytes"},
	{"rabbitmq_auth_attempts_detailed_", "logins are counted by protocol only"},
}

func excuse(name string) bool {
	excuses := func(e struct{ part, why string }) bool { return strings.Contains(name, e.part) }
	return name != "rabbitmq_erlang_uptime_seconds" && slices.ContainsFunc(excused, excuses)
}

// TestTotalsOfRabbitMQ checks that Warren has all metrics of RabbitMQ 3.13.7's /metrics page, which dashboards made for
// RabbitMQ use for totals.
func TestTotalsOfRabbitMQ(t *testing.T) {
	names, err := os.ReadFile("testdata/rabbitmq-3.13.7-totals.txt")
	if err != nil {
		t.Fatal(err)
	}
	page := scrape(t, fixture(t, 1), "/metrics")
	for line := range strings.Lines(string(names)) {
		name, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		if len(page[name].GetMetric()) == 0 && !excuse(name) {
			t.Errorf("%s is missing", name)
		}
	}
}

// TestNamesOfRabbitMQ checks that all of RabbitMQ's metrics exist with the same type, except for excused ones.
func TestNamesOfRabbitMQ(t *testing.T) {
	h := fixture(t, 1)
	here := map[string]string{} // types by name
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		for line := range strings.Lines(w.Body.String()) {
			if f := strings.Fields(line); f[0] == "#" && f[1] == "TYPE" {
				here[f[2]] = f[3]
			}
		}
	}
	names, err := os.ReadFile("testdata/rabbitmq-3.13.7.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(names)) {
		name, kind, _ := strings.Cut(strings.TrimSpace(line), " ")
		excused, is := excuse(name), here[name]
		switch {
		case is == "" && !excused:
			t.Errorf("%s is missing", name)
		case is != "" && excused:
			t.Errorf("%s is there though there is a reason why it is not", name)
		case is != "" && kind != "untyped" && kind != is && !strings.HasPrefix(name, "rabbitmq_raft_term"):
			t.Errorf("%s is a %s, RabbitMQ's is a %s", name, is, kind)
		}
	}
}

// one returns the value of the only metric of a family with these labels.
func one(t testing.TB, families map[string]*dto.MetricFamily, name string, labels ...string) float64 {
	t.Helper()
	found := 0
	var value float64
metrics:
	for _, m := range families[name].GetMetric() {
		has := map[string]string{}
		for _, l := range m.Label {
			has[l.GetName()] = l.GetValue()
		}
		for i := 0; i < len(labels); i += 2 {
			if has[labels[i]] != labels[i+1] {
				continue metrics
			}
		}
		found++
		value = m.GetGauge().GetValue() + m.GetCounter().GetValue()
	}
	if found != 1 {
		t.Errorf("%s%q: there are %d", name, labels, found)
	}
	return value
}

func TestPages(t *testing.T) {
	h := fixture(t, 3)
	strange := "a \"quoted\" \\ name\nin two lines"
	v, err := h.opt.Broker.AddVHost(strange)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := v.DeclareQueue(broker.QueueSpec{Name: strange}, nil, nil); err != nil {
		t.Fatal(err)
	}
	total := scrape(t, h, "/metrics")
	if n := one(t, total, "rabbitmq_queue_messages_ready"); n != 3 {
		t.Errorf("%v ready messages in total, want 3", n)
	}
	if n := one(t, total, "rabbitmq_queue_messages_published_total"); n != 3 {
		t.Errorf("%v messages came to queues, want 3", n)
	}
	if n := one(t, total, "rabbitmq_queues"); n != 4 {
		t.Errorf("%v queues, want 4", n)
	}
	one(t, total, "rabbitmq_identity_info", "rabbitmq_node", "warren@host",
		"rabbitmq_cluster", "cluster", "rabbitmq_endpoint", "aggregated")
	if total["go_goroutines"] == nil || total["process_cpu_seconds_total"] == nil {
		t.Error("nothing is said of the runtime")
	}
	each := scrape(t, h, "/metrics/per-object")
	if n := one(t, each, "rabbitmq_queue_messages_ready", "vhost", "/", "queue", "queue-1"); n != 1 {
		t.Errorf("%v ready messages in a queue, want 1", n)
	}
	if n := one(t, each, "rabbitmq_queue_messages_ready", "vhost", strange, "queue", strange); n != 0 {
		t.Errorf("%v ready messages in an empty queue", n)
	}
	one(t, each, "rabbitmq_identity_info", "rabbitmq_endpoint", "per-object")
	one(t, each, "rabbitmq_queue_info", "queue", "queue-2", "queue_type", "rabbit_classic_queue")

	const families = "family=queue_coarse_metrics&family=vhost_status&family=node_metrics"
	some := scrape(t, h, "/metrics/detailed?"+families+"&vhost=/")
	if n := len(some["rabbitmq_detailed_queue_messages"].GetMetric()); n != 3 {
		t.Errorf("%d queues are in one vhost, want 3", n)
	}
	one(t, some, "rabbitmq_cluster_vhost_status")
	one(t, some, "rabbitmq_detailed_process_max_fds")
	one(t, some, "rabbitmq_identity_info", "rabbitmq_endpoint", "detailed")
	if some["rabbitmq_detailed_queue_consumers"] != nil || some["go_goroutines"] != nil {
		t.Error("there is more than was asked for")
	}
	everything := "/metrics/detailed?family=" + strings.Join(append(h.names(), emptyGroups...), "&family=")
	if all := scrape(t, h, everything); len(all) < 50 {
		t.Errorf("only %d families", len(all))
	}

	per := New(Options{Broker: h.opt.Broker, PerObject: true, Path: "/broker/metrics"})
	if n := len(scrape(t, per, "/broker/metrics")["rabbitmq_queue_messages"].GetMetric()); n != 4 {
		t.Errorf("%d queues with return_per_object_metrics, want 4", n)
	}
}

func TestBadRequests(t *testing.T) {
	h := fixture(t, 0)
	for _, tt := range []struct {
		method, path string
		status       int
		says         string
	}{
		{"GET", "/", 404, "Metrics are at /metrics, /metrics/per-object and /metrics/detailed.\n"},
		{"POST", "/metrics", 405, "Metrics can only be read.\n"},
		{"GET", "/metrics/detailed?family=queues", 400,
			`unknown family "queues"; there are connection_churn_metrics, `},
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(tt.method, tt.path, nil))
		if w.Code != tt.status || !strings.HasPrefix(w.Body.String(), tt.says) {
			t.Errorf("%s %s: %d %q, want %d %q", tt.method, tt.path, w.Code, w.Body, tt.status, tt.says)
		}
	}
}

// A sink is a response writer that discards its input.
type sink struct{ n int }

func (s *sink) Header() http.Header         { return http.Header{} }
func (s *sink) WriteHeader(int)             {}
func (s *sink) Write(b []byte) (int, error) { s.n += len(b); return len(b), nil }

func TestTotalsMakeNoGarbageForQueues(t *testing.T) {
	garbage := func(queues int) int {
		h := fixture(t, queues)
		request := httptest.NewRequest("GET", "/metrics", nil)
		h.ServeHTTP(&sink{}, request) // collects the statistics of the new queues
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		h.ServeHTTP(&sink{}, request)
		runtime.ReadMemStats(&after)
		return int(after.TotalAlloc - before.TotalAlloc)
	}
	const many = 5000
	if each := (garbage(many) - garbage(0)) / many; each > 100 { // the rest of a scrape varies by some 100 KiB
		t.Errorf("%d bytes for each queue", each)
	}
}

func BenchmarkScrape(b *testing.B) {
	h := fixture(b, 10_000)
	for _, path := range []string{"/metrics", "/metrics/per-object", "/metrics/detailed?family=queue_coarse_metrics"} {
		b.Run(path, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				w := &sink{}
				h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
				b.SetBytes(int64(w.n))
			}
		})
	}
}
