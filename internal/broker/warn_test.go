package broker

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/internal/broker/logs"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/observability/lograte"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
)

// logLines collects a broker's warnings.
type logLines struct {
	mu    sync.Mutex
	lines []string
}

func (l *logLines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	return len(b), nil
}

// want checks that there was one warning for each text since the last call, and that it contains the text.
func (l *logLines) want(t *testing.T, texts ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.EqualFunc(l.lines, texts, strings.Contains) {
		t.Errorf("logged %q, want %q", l.lines, texts)
	}
	l.lines = nil
}

func loggingVHost(t *testing.T) (*VHost, *logLines) {
	log := new(logLines)
	newBuffer := func(size int) store.Buffer { return amqp.NewBuffer(size) }
	messages, _, err := store.Open(storetest.New(1), "log", store.Options{SegmentSize: 1 << 20, NewBuffer: newBuffer})
	must(t, err)
	b := New(Options{
		Log:      slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn})),
		Messages: logs.New(messages, 1<<20),
	})
	t.Cleanup(func() {
		b.Stop()
		must(t, messages.Close())
	})
	v, err := b.AddVHost("/")
	must(t, err)
	return v, log
}

// bodies is a session that notes what its consumers get.
type bodies struct{ got }

func (b *bodies) Room(*queue.Consumer) int     { return 1 << 30 }
func (b *bodies) Acquire(*queue.Consumer) bool { return true }

func (b *bodies) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	for _, d := range batch {
		b.bodies = append(b.bodies, string(d.Message.AppendBody(nil)))
	}
}

// No message is lost because a selector takes too many steps, and the log says so.
func TestSelectorIsGivenUp(t *testing.T) {
	costly := amqp.Table{{Name: "x-selector", Value: "text LIKE '%a" + strings.Repeat("_", 2000) + "x%' OR text = 'b'"}}
	stream := QueueSpec{Name: "s", Durable: true, Args: amqp.Table{{Name: "x-queue-type", Value: "stream"}}}
	for _, tt := range []struct {
		name, to, from    string
		binding, consumer amqp.Table
		got, warning      string
		left              int
	}{
		{"binding", "q", "q", costly, nil, "[0 1 2 4]", `passes" vhost=/ exchange=amq.fanout`, 0},
		{"consumer", "q", "q", nil, costly, "[4]", `stays in its queue" vhost=/ queue=q`, 4},
		{"stream", "s", "s", nil, costly, "[0 1 2 4]", `passes" vhost=/ queue=s`, 5},
		{"subscription", "s", "sub", nil, nil, "[0 1 2 4]", `passes" vhost=/ queue=sub`, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v, log := loggingVHost(t)
				subscription := QueueSpec{Name: "sub", Args: costly.With(args.Subscribe, "s")}
				for _, s := range []QueueSpec{{Name: "q"}, stream, subscription} {
					_, _, err := v.DeclareQueue(s, nil, nil)
					must(t, err)
				}
				must(t, v.Bind(exchange.Binding{Source: "amq.fanout", Destination: tt.to, Args: tt.binding}, nil))
				q, _ := v.Queue(tt.from, nil)
				var session bodies
				must(t, q.Consume(&queue.Consumer{Session: &session, Prefetch: 10, Args: tt.consumer}, func() {}))
				long := strings.Repeat("a", 10_000)
				for i, text := range []string{long, long, long, "a", "b"} {
					p := &amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: "text", Value: text}}}
					_, err := root(v).Publish(t.Context(), "amq.fanout", "", p, fmt.Append(nil, i), "")
					must(t, err)
				}
				time.Sleep(time.Second)
				synctest.Wait()
				if got, left := fmt.Sprint(session.bodies), q.StatsSnapshot().Ready; got != tt.got || left != tt.left {
					t.Errorf("delivered %s and left %d, want %s and %d", got, left, tt.got, tt.left)
				}
				log.want(t, tt.warning)
			})
		})
	}
}

// A key that promises something and has no effect is named, once a minute however many objects have it.
func TestIgnoredKeysAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, log := loggingVHost(t)
		with := func(key string) amqp.Table { return amqp.Table{{Name: key, Value: int64(1)}} }
		for _, name := range []string{"q", "r", "s"} {
			_, _, err := v.DeclareQueue(QueueSpec{Name: name, Args: with("x-ha-policy")}, nil, nil)
			must(t, err)
		}
		log.want(t, `"queue argument x-ha-policy has no effect" vhost=/ queue=q reason=`)

		x := exchange.Spec{Name: "x", Type: "direct", Args: with("x-max-length")}
		must(t, v.DeclareExchange(x, nil, func() error { return nil }))
		must(t, v.Bind(exchange.Binding{Source: "x", Destination: "q", Args: with("x-message-ttl")}, nil))
		q, _ := v.Queue("q", nil)
		must(t, q.Consume(&queue.Consumer{Session: new(bodies), Args: with("x-credit")}, func() {}))
		upstream := map[string]any{"uri": "amqp://up?verify=verify_peer"}
		must(t, v.SetParameter("federation-upstream", "u", upstream, parameter.Author{}))
		doc := `{"policies": [{"vhost": "/", "name": "p", "pattern": "", "definition": {"max-in-memory-bytes": 1}}]}`
		_, err := ImportFunc(v.broker, parse(t, doc), "", true)
		must(t, err)
		log.want(t, "exchange=x", "binding argument x-message-ttl", "x-credit", "federation-upstream=u", "policy=p")

		time.Sleep(lograte.Interval)
		v.warnOfStored()
		log.want(t, "federation-upstream=u", "policy=p", "exchange=x", "similar_skipped=2")
	})
}
