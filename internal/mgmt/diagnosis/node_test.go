package diagnosis_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/observability/stats/process"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/wait"
)

func (s *site) post(path string) {
	s.t.Helper()
	s.must(s.api.Do(s.t.Context(), client.Request{Method: http.MethodPost, Path: path, Out: io.Discard}))
}

var precious = amqp.Publishing{Body: []byte("a body that occurs nowhere else")}

// damage changes the body of precious in the files of a stopped node.
func (s *site) damage() {
	s.t.Helper()
	files, err := filepath.Glob(filepath.Join(s.cfg.DataDir, "messages", "*"))
	s.must(err)
	for _, name := range files {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		if err != nil {
			continue // a folder
		}
		defer f.Close()
		head, err := io.ReadAll(io.LimitReader(f, 1<<20))
		s.must(err)
		if at := bytes.Index(head, precious.Body); at >= 0 {
			_, err := f.WriteAt([]byte("garbage"), int64(at))
			s.must(err)
			return
		}
	}
	s.t.Fatal("no file has the message")
}

func TestNode(t *testing.T) {
	run(t, map[string]fault{
		"memory alarm": func(s *site) {
			s.queue("orders", nil)
			s.fill("orders", 5)
			_, deliveries := s.consume("orders", 0, nil)
			publisher := s.channel()
			s.put("/warren/memory-high-watermark", object{"absolute": "1"})
			s.must(publisher.Publish("", "orders", false, false, amqp.Publishing{}))
			s.finds("memory_alarm", nil, "queue 'orders' in vhost '/' with 20 B", "Blocked now: client 'billing'",
				"mqctl set_vm_memory_high_watermark 0.4")
			s.put("/warren/memory-high-watermark", object{"relative": 0.4})
			go acknowledge(deliveries)
		},
		"disk alarm": func(s *site) {
			s.queue("log", stream)
			s.fill("log", 5)
			s.put("/warren/disk-free-limit", object{"absolute": "1000000GB"})
			s.finds("disk_alarm", nil, "Most messages on disk: stream 'log'", "above its default",
				"mqctl set_disk_free_limit 50MB")
			s.put("/warren/disk-free-limit", object{"absolute": "1"})
		},
		"maintenance": func(s *site) {
			s.post("/warren/drain")
			s.finds("maintenance", nil, "one@localhost", "mqctl revive")
			s.post("/warren/revive")
		},
		"suspended listeners": func(s *site) {
			s.post("/warren/suspend-listeners")
			s.finds("listeners_suspended", nil, "one@localhost", "mqctl resume_listeners")
			s.post("/warren/resume-listeners")
		},
		"lost definitions": func(s *site) {
			s.queue("orders", nil)
			s.fill("orders", 2)
			s.stop()
			s.must(os.RemoveAll(filepath.Join(s.cfg.DataDir, "definitions")))
			s.must(s.start())
			s.finds("quarantine", nil, "2 messages of 1 queue")
			s.queue("orders", nil)
			_, deliveries := s.consume("orders", 0, nil)
			go acknowledge(deliveries)
		},
		"a bad block": func(s *site) {
			s.queue("orders", nil)
			long := bytes.Repeat(precious.Body, 300) // the footer is in another block
			s.publish("", "orders", 1, amqp.Publishing{Body: long})
			s.stop()
			s.disk.Break(filepath.Join(s.cfg.DataDir, "messages"), precious.Body)
			s.must(s.start())
			s.consume("orders", 0, nil)
			s.finds("queue_stopped", nil, "queue 'orders'", "fails to read")
			var blocks object
			s.must(s.api.Get(s.t.Context(), "/warren/bad-blocks", &blocks))
			s.must(s.api.Post(s.t.Context(), "/warren/bad-blocks/discard", blocks, nil))
			s.finds("messages_lost", nil, "queue 'orders'")
			s.must(s.api.Delete(s.t.Context(), "/damage"))
		},
		"a damaged message": func(s *site) {
			s.queue("orders", nil)
			s.publish("", "orders", 1, precious)
			s.fill("orders", 1)
			s.stop()
			s.damage()
			s.must(s.start())
			_, deliveries := s.consume("orders", 0, nil)
			s.must((<-deliveries).Ack(false))
			s.finds("messages_lost", nil, "queue 'orders'", "Lost: 1.")
			s.must(s.api.Delete(s.t.Context(), "/damage"))
		},
	})
}

func TestConnectionLimit(t *testing.T) { bubble.Run(t, testConnectionLimit) }

func testConnectionLimit(t *testing.T) {
	s := start(t, "connection_max", "1")
	c, err := s.dial(amqp.Config{})
	s.must(err)
	s.finds("connection_limit", nil, "user 'guest' with 1")
	s.must(c.Close())
	s.recovers()
}

// The limit is that of the process, so this test runs alone.
func TestFileDescriptors(t *testing.T) {
	s := start(t)
	for range 300 {
		f, err := os.Open(os.DevNull)
		s.must(err)
		defer f.Close()
	}
	var was syscall.Rlimit
	s.must(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was))
	restore := func() { s.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was)) }
	defer restore()
	if process.Read().Files == 0 {
		t.Skip("needs /proc: run it on Linux")
	}
	tight := syscall.Rlimit{Cur: uint64(process.Read().Files + 15), Max: was.Max}
	s.must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &tight))
	s.finds("file_descriptors", nil, "file descriptors")
	restore()
	s.recovers()
}

func TestBudget(t *testing.T) { bubble.Run(t, testBudget) }

func testBudget(t *testing.T) {
	s := start(t, "warren.budget.definitions", "0.00001")
	n := 0
	declare := func() {
		n++
		long := object{"arguments": object{"padding": strings.Repeat("x", 50_000)}}
		s.api.Put(t.Context(), fmt.Sprint("/queues/%2F/", n), long) // refused, sooner or later
	}
	s.finds("budget_reached", declare, "warren.budget.definitions")
	s.recovers()
}

func TestLoginBackend(t *testing.T) {
	t.Parallel()
	var works atomic.Bool
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !works.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
		io.WriteString(w, "deny")
	}))
	defer service.Close()
	s := start(t, "auth_backends.1", "internal", "auth_backends.2", "http", "auth_http.user_path", service.URL)
	login := func() { bubble.DialAMQP(t, "amqp://ann:secret@"+s.node.Addrs()[0].String()) } // always refused
	login()
	s.finds("login_backend_down", nil, "back end 'http")
	works.Store(true)
	login()
	s.recovers()
}

func TestUnusableAccessKey(t *testing.T) { bubble.Run(t, testUnusableAccessKey) }

func testUnusableAccessKey(t *testing.T) {
	s := start(t)
	key := object{"id": "rocket", "user": "guest", "vhost": "/", "encrypted_secret": "AAAA"}
	s.must(s.api.Post(t.Context(), "/definitions", object{"access_keys": []object{key}}, nil))
	s.finds("access_key_unusable", nil, "1 access key")
	s.must(s.api.Post(t.Context(), "/warren/access-keys", key, nil))
	s.recovers()
}

func TestCertificates(t *testing.T) { bubble.Run(t, testCertificates) }

func testCertificates(t *testing.T) {
	file := filepath.Join(t.TempDir(), "both.pem")
	s := &site{t: t}
	issue := func(left time.Duration) {
		public, private, err := ed25519.GenerateKey(nil)
		s.must(err)
		c := x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "mq"}, NotAfter: time.Now().Add(left),
		}
		cert, err := x509.CreateCertificate(rand.Reader, &c, &c, public, private)
		s.must(err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		s.must(err)
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
		s.must(os.WriteFile(file, text, 0o600))
	}
	const day = 24 * time.Hour
	issue(10*day + time.Hour)
	s = start(t, "listeners.ssl.test", "127.0.0.1:0", "ssl_options.certfile", file, "ssl_options.keyfile", file)
	s.finds("certificate_expiring", nil, "'CN=mq'", "in 10 days", "ssl_options.certfile")
	if want := `warren_certificate_expiry_seconds{setting="ssl_options"} 86`; !strings.Contains(s.metrics(), want) {
		t.Errorf("the metrics lack %s", want)
	}
	issue(-day)
	s.must(s.node.Reload())
	s.finds("certificate_expired", nil, "'CN=mq'")
	issue(90 * day)
	s.must(s.node.Reload())
	s.recovers()
}

// startAll starts nodes side by side, because no node of a cluster is ready before most of them run.
func startAll(sites ...*site) {
	errs := make([]error, len(sites))
	var all sync.WaitGroup
	for i, s := range sites {
		all.Go(func() { errs[i] = s.start() })
	}
	all.Wait()
	for i, s := range sites {
		s.must(errs[i])
	}
}

func TestCluster(t *testing.T) { bubble.Run(t, testCluster) }

func testCluster(t *testing.T) {
	addrs := []string{freeport.Addr(), freeport.Addr(), freeport.Addr()}
	var sites []*site
	for i, name := range []string{"one", "two", "three"} {
		settings := []string{
			"warren.cluster_secret", "a secret of tests only", "warren.cluster_listen", addrs[i],
			"warren.node_name", name + "@localhost", "warren.doctor.ignored_queues", "^reports$",
		}
		for j, addr := range addrs {
			settings = append(settings, fmt.Sprint("cluster_formation.classic_config.nodes.", j+1), addr)
		}
		sites = append(sites, newSite(t, settings...))
	}
	startAll(sites...)
	one, two, three := sites[0], sites[1], sites[2]
	one.put("/policies/%2F/strict", object{
		"pattern": "^strict$", "definition": object{"ha-mode": "all", "min-in-sync": 3},
	})
	one.queue("strict", nil)
	one.queue("log", stream)
	one.queue("events", stream)
	three.queue("plain", nil)
	three.queue("solo", object{"x-queue-type": "stream", "x-initial-cluster-size": 1})
	three.queue("reports", object{"x-subscribe": "solo"})
	three.fill("solo", 3)
	one.publish("", "log", 1, precious)
	one.fill("log", 1)
	one.recovers()

	// The consumer, the queue and the request are on three nodes.
	ch, _ := two.consume("plain", 0, nil)
	three.fill("plain", 2)
	two.finds("stuck_consumer", nil, "client 'billing'", "close_connection --on two@localhost")
	if found := one.diagnose().Findings; len(found) != 1 || found[0].Node != "two@localhost" {
		t.Errorf("another node reports %+v", found)
	}
	stranger := one.user("stranger", "management", "^$")
	one.shows(stranger, "/doctor", "stuck_consumer", "!billing", "!worker", "!guest", "!127.0.0.1")
	one.shows(stranger, "/queues/%2F/plain", "worker", "!billing")
	one.shows(one.api, "/queues/%2F/plain", "billing")
	one.must(ch.Ack(0, true))
	one.recovers()

	// A mirror takes as much disk space as its leader.
	two.put("/warren/disk-free-limit", object{"absolute": "1000000GB"})
	two.finds("disk_alarm", nil, "Most messages on disk: stream 'log'")
	two.put("/warren/disk-free-limit", object{"absolute": "1"})
	one.recovers()

	unmetPolicies(three)

	two.post("/warren/drain")
	one.finds("maintenance", nil, "mqctl revive -n two@localhost")
	two.post("/warren/revive")
	one.recovers()

	three.stop()
	one.finds("node_down", nil, "three@localhost", "hangs")
	one.finds("queue_down", nil, "'plain'", "Start three@localhost")
	one.finds("queue_minority", nil, "'strict'", "2 of 3")
	one.finds("under_replicated", nil, "3 queues", "'log', 'events' and 'reports'", "2 of 3", "Down: three@localhost")
	one.shows(one.api, "/doctor/%2F/reports", "queue_down", "'solo'")
	one.shows(one.api, "/queues/%2F/reports", `"stream_down":true`)
	one.awaitMetric(`warren_queues{state="down"} 2`, `warren_queues{state="minority"} 1`,
		"warren_queues_under_replicated 3", "warren_cluster_has_quorum 1")
	if d := one.diagnose(); len(d.Findings) != 4 || d.Status != "critical" {
		t.Errorf("two nodes know of the same faults, and report %+v", d)
	}
	var ofOne diagnosis.Diagnosis
	one.must(one.api.Get(t.Context(), "/doctor/%2F/events", &ofOne))
	if len(ofOne.Findings) != 1 || ofOne.Findings[0].Check != "under_replicated" {
		t.Errorf("a queue that shares a finding has %+v", ofOne)
	}

	two.stop()
	one.finds("no_majority", nil, "1 of 3 nodes")
	one.awaitMetric("warren_cluster_has_quorum 0")
	one.shows(stranger, "/warren/quorum", `{"has_quorum":false,"nodes_down":2}`)

	three.damage()
	startAll(two, three)
	three.finds("damage", func() { one.post("/verify") }, "queue 'log'", "Repaired")
	one.shows(one.api, "/damage", "three@localhost") // a dismissal reaches only the nodes that one sees running
	one.must(one.api.Delete(t.Context(), "/damage"))
	_, reports := one.consume("reports", 0, nil)
	for range 3 { // the subscription has missed nothing while its stream was down
		one.must((<-reports).Ack(false))
	}
	one.recovers()
}

// unmetPolicies gives a queue of a cluster of three fewer copies than a policy asks for, in each way.
func unmetPolicies(s *site) {
	setPolicy := func(name string, priority int, definition object) {
		s.put("/policies/%2F/"+name, object{"pattern": "^orders$", "priority": priority, "definition": definition})
	}
	s.queue("orders", nil)
	setPolicy("limits", 1, object{"max-length": 5})
	s.recovers()
	setPolicy("mirrors", 0, object{"ha-mode": "all"})
	s.finds("unmet_ha_policy", nil, "'orders'", "policy 'limits' has no ha-mode", "'mirrors'")
	setPolicy("limits", 1, object{"ha-mode": "nodes", "ha-params": []string{"three@localhost", "tow@localhost"}})
	s.finds("unmet_ha_policy", nil, "'tow@localhost'")
	setPolicy("limits", 1, object{"ha-mode": "exactly", "ha-params": 4})
	wait.Until(s.t, "a finding of whichever node leads the queue now", func() bool {
		return strings.Contains(fmt.Sprint(s.diagnose().Findings), "asks for 4 copies")
	})
	setPolicy("limits", 1, object{"ha-mode": "exactly", "ha-params": 3})
	s.recovers()
	s.must(s.api.Delete(s.t.Context(), "/queues/%2F/orders"))
}
