package diagnosis_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

func TestMain(m *testing.M) {
	wait.RaiseParallelism()
	leak.Main(m)
}

type object = map[string]any

// A site is a node whose threshold is one second.
type site struct {
	t    *testing.T
	cfg  *config.Config
	node *node.Node
	stop func()
	api  *client.Client // as the administrator
	disk *storetest.BadBlockDisk
}

// newSite returns a node that has not started. settings are pairs of key and value.
func newSite(t *testing.T, settings ...string) *site {
	long.SkipIfShort(t)
	settings = append([]string{
		"warren.data_dir", t.TempDir(), "warren.node_name", "one@localhost", "warren.doctor.threshold", "1",
		"listeners.tcp.test", "127.0.0.1:0", "stream.listeners.tcp", "none", "warren.health.port", "none",
		"management.tcp.ip", "127.0.0.1", "management.tcp.port", "0",
		"prometheus.tcp.ip", "127.0.0.1", "prometheus.tcp.port", "0",
	}, settings...)
	var flags []config.Assignment
	for pair := range slices.Chunk(settings, 2) {
		flags = append(flags, config.Assignment{Where: "test", Key: pair[0], Value: pair[1]})
	}
	s := &site{t: t, disk: &storetest.BadBlockDisk{Disk: bubble.Machine(t).Disk}}
	var err error
	s.cfg, _, err = config.Sources{Flags: flags}.Load()
	s.must(err)
	return s
}

func start(t *testing.T, settings ...string) *site {
	s := newSite(t, settings...)
	s.must(s.start())
	return s
}

// start starts the node, or starts it again after stop. Any goroutine may call it.
func (s *site) start() (err error) {
	m := bubble.Machine(s.t)
	m.Disk = s.disk
	s.node, err = node.Start(context.Background(), m, s.cfg, logging.New())
	if err != nil {
		return err
	}
	s.stop = sync.OnceFunc(s.node.Close)
	s.t.Cleanup(s.stop)
	s.api, err = s.login("guest")
	return err
}

// login returns a client of the API for a user whose password is the same as the name.
func (s *site) login(user string) (*client.Client, error) {
	url := fmt.Sprintf("http://%s:%[1]s@%s", user, s.node.ManagementAddr())
	api, err := client.New(client.Options{URL: url, Dial: bubble.Dialer(s.t)})
	if err == nil {
		s.t.Cleanup(api.Close)
	}
	return api, err
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) put(path string, body object) {
	s.t.Helper()
	s.must(s.api.Put(s.t.Context(), path, body))
}

// queue declares a durable queue in the vhost /.
func (s *site) queue(name string, arguments object) {
	s.t.Helper()
	body := object{"durable": true}
	if arguments != nil {
		body["arguments"] = arguments
	}
	s.put("/queues/%2F/"+name, body)
}

func (s *site) dial(config amqp.Config) (*amqp.Connection, error) {
	if config.Dial == nil {
		config.Dial = func(_, address string) (net.Conn, error) { return bubble.Dial(s.t, address) }
	}
	c, err := amqp.DialConfig("amqp://guest:guest@"+s.node.Addrs()[0].String(), config)
	if err == nil {
		s.t.Cleanup(func() { c.Close() })
	}
	return c, err
}

// channel opens a connection called billing.
func (s *site) channel() *amqp.Channel {
	s.t.Helper()
	c, err := s.dial(amqp.Config{Properties: amqp.Table{"connection_name": "billing"}})
	s.must(err)
	ch, err := c.Channel()
	s.must(err)
	return ch
}

// publish publishes n persistent copies of m, and waits for their confirms.
func (s *site) publish(exchange, key string, n int, m amqp.Publishing) {
	s.t.Helper()
	ch := s.channel()
	s.must(ch.Confirm(false))
	m.DeliveryMode = amqp.Persistent
	var last *amqp.DeferredConfirmation
	for range n {
		var err error
		last, err = ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		s.must(err)
	}
	if !last.Wait() {
		s.t.Fatal("a message is refused")
	}
}

// fill publishes n messages to a queue.
func (s *site) fill(queue string, n int) {
	s.publish("", queue, n, amqp.Publishing{Body: []byte("body")})
}

// consume starts a consumer with the tag worker, on a connection of its own.
func (s *site) consume(queue string, prefetch int, arguments amqp.Table) (*amqp.Channel, <-chan amqp.Delivery) {
	s.t.Helper()
	ch := s.channel()
	s.must(ch.Qos(prefetch, 0, false))
	deliveries, err := ch.Consume(queue, "worker", false, false, false, false, arguments)
	s.must(err)
	return ch, deliveries
}

// acknowledge acknowledges all deliveries, until their channel is closed.
func acknowledge(deliveries <-chan amqp.Delivery) {
	for d := range deliveries {
		d.Ack(false)
	}
}

func (s *site) diagnose() (d diagnosis.Diagnosis) {
	s.t.Helper()
	s.must(s.api.Get(s.t.Context(), "/doctor", &d))
	return d
}

// finds waits for a finding whose texts have all the parts, and for its metric. meanwhile may be nil.
func (s *site) finds(check string, meanwhile func(), parts ...string) {
	s.t.Helper()
	wait.UntilNil(s.t, check, func() error {
		if meanwhile != nil {
			meanwhile()
		}
		d := s.diagnose()
		for _, f := range d.Findings {
			text := strings.Join(append([]string{f.Problem, f.Cause, f.Details, f.Remedy}, f.Commands...), " ")
			lacks := func(part string) bool { return !strings.Contains(text, part) }
			if f.Check != check || slices.ContainsFunc(parts, lacks) {
				continue
			}
			s.t.Log(text)
			if f.Problem == "" || f.Cause == "" || f.Remedy == "" || len(f.Commands) == 0 || d.Status == "ok" {
				s.t.Errorf("incomplete: %s %+v", d.Status, f)
			}
			series := fmt.Sprintf(`(?m)^warren_doctor_findings\{check=%q.*\} [1-9]`, check)
			if !regexp.MustCompile(series).MatchString(s.metrics()) {
				return fmt.Errorf("the metric is 0")
			}
			return nil
		}
		return fmt.Errorf("no finding has %q: %+v", parts, d.Findings)
	})
}

// recovers waits until there is no finding at all, in the API and in the metrics.
func (s *site) recovers() {
	s.t.Helper()
	wait.UntilNil(s.t, "all findings end", func() error {
		if d := s.diagnose(); d.Status != "ok" || len(d.Findings) > 0 {
			return fmt.Errorf("%+v", d)
		}
		var zeros []string
		for _, c := range diagnosis.Checks {
			zeros = append(zeros, fmt.Sprintf("warren_doctor_findings{check=%q,severity=%q} 0", c.Name, c.Severity))
		}
		if !s.hasMetric(zeros...) {
			return fmt.Errorf("a metric is not 0")
		}
		return nil
	})
}

func (s *site) metrics() string {
	s.t.Helper()
	for _, l := range s.node.Listeners() {
		if l.Protocol != "http/prometheus" {
			continue
		}
		res, err := bubble.HTTP(s.t).Get(fmt.Sprintf("http://%s/metrics", l.Addr))
		s.must(err)
		defer res.Body.Close()
		page, err := io.ReadAll(res.Body)
		s.must(err)
		return string(page)
	}
	s.t.Fatal("the node has no metrics")
	return ""
}

// hasMetric reports whether the metrics have all the lines.
func (s *site) hasMetric(lines ...string) bool {
	page := s.metrics()
	return !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(page, "\n"+line+"\n") })
}

func (s *site) awaitMetric(lines ...string) {
	s.t.Helper()
	wait.Until(s.t, fmt.Sprint(lines), func() bool { return s.hasMetric(lines...) })
}
