package migrate_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/migrate"
	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/wait"
)

// endsVariable makes the test binary run a migration between two brokers as a process that can be killed.
const endsVariable = "WARREN_TEST_MIGRATION"

// ends are the addresses that a migration gets.
type ends struct{ OldAPI, OldAMQP, NewAPI, VHost string }

// guestAt is the start of the address of a management API.
const guestAt = "http://guest:guest@"

func TestMain(m *testing.M) {
	if s := os.Getenv(endsVariable); s != "" {
		var e ends
		err := json.Unmarshal([]byte(s), &e)
		if err == nil {
			m, _, _ := e.migration()
			moving := 0
			m.Progress = func(string, uint64, uint64) {
				moving++
				if moving > 4500 {
					select {} // leaves enough messages for the next process that is killed
				}
				fmt.Println("moving")
			}
			ended := time.Now().Add(time.Minute) // the broker detects earlier that the previous process was killed
			busy := func(err error) bool { return err != nil && strings.Contains(err.Error(), "another migration") }
			for err = m.From(context.Background()); busy(err) && time.Now().Before(ended); {
				time.Sleep(100 * time.Millisecond)
				err = m.From(context.Background())
			}
		}
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	linktest.Main(m)
}

// migration returns a migration, its output, and a function that closes its connections.
func (e ends) migration() (*migrate.Migration, *strings.Builder, func()) {
	old, err := client.New(client.Options{URL: e.OldAPI})
	here, err2 := client.New(client.Options{URL: e.NewAPI})
	if err := errors.Join(err, err2); err != nil {
		panic(err)
	}
	said := new(strings.Builder)
	return &migrate.Migration{
		Old:   &migrate.Broker{Name: "the old broker", API: old, AMQP: "amqp://" + e.OldAMQP},
		New:   &migrate.Broker{Name: "this broker", API: here},
		VHost: e.VHost, Progress: func(string, uint64, uint64) {},
		Say: func(format string, args ...any) { fmt.Fprintf(said, format+"\n", args...) },
	}, said, func() { old.Close(); here.Close() }
}

// A bench is both brokers. All tests share the RabbitMQ, which takes long to start, and use queues of their own.
type bench struct {
	ends
	old, warren *linktest.Site
}

func TestRabbitMQ(t *testing.T) {
	b := bench{old: linktest.RabbitMQWithDevices(t), warren: linktest.StartCluster(t, "warren", 2)[0]}
	b.warren.VHost = b.old.VHost
	b.ends = ends{guestAt + address(b.old), b.old.Addr, guestAt + address(b.warren), b.old.VHost}
	t.Run("All", b.all)
	t.Run("Killed", b.killed)
	t.Run("Turned", b.turned)
	t.Run("Stream", b.stream)
	t.Run("Sessions", b.sessions)
}

// TestOldNumbers runs a migration right after another one, when the API of the old broker still counts messages that
// were moved already. The migration must not report them as left behind.
func TestOldNumbers(t *testing.T) {
	old, here := linktest.Start(t, "old"), linktest.Start(t, "here")
	old.Queue("q")
	old.Put("", "q", 0, 5)
	var before json.RawMessage
	old.Must(old.API.Get(t.Context(), "/queues", &before))
	_, err := old.Channel().QueuePurge("q", false)
	old.Must(err)
	to, err := url.Parse("http://" + address(old))
	old.Must(err)
	proxy := httputil.NewSingleHostReverseProxy(to)
	const late = 4 // the last of these responses is used for counting the remaining messages
	var asked atomic.Int32
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/api/queues") && asked.Add(1) <= late {
			w.Write(before)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	defer api.Close()
	m, said, end := ends{guestAt + api.Listener.Addr().String(), old.Addr, guestAt + address(here), "/"}.migration()
	defer end()
	if err := m.From(t.Context()); err != nil || asked.Load() <= late {
		t.Errorf("after %d answers: %v\n%s", asked.Load(), err, said)
	}
}

// TestIDs checks that a message which comes to Warren for the second time is not taken for a duplicate of itself.
func TestIDs(t *testing.T) {
	old, here := linktest.Start(t, "old"), linktest.Start(t, "here")
	old.Queue("q")
	m, said, end := ends{guestAt + address(old), old.Addr, guestAt + address(here), "/"}.migration()
	defer end()
	if err := m.From(t.Context()); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	here.PutWith("", "q", amqp.Table{"x-producer-id": "p", "x-producer-sequence": int64(1)})
	if err := errors.Join(m.Back(t.Context()), m.From(t.Context())); err != nil || here.Ready("q") != 1 {
		t.Errorf("%d messages have returned: %v\n%s", here.Ready("q"), err, said)
	}
}

// TestKeys checks that a batch does not wait for messages whose keys it holds itself.
func TestKeys(t *testing.T) {
	const messages = 200 // with a wait for each, the test would not end in time
	old, here := linktest.Start(t, "old"), linktest.Start(t, "here")
	_, err := old.Channel().QueueDeclare("q", true, false, false, false, amqp.Table{"x-message-group": "routing_key"})
	old.Must(err)
	old.Put("", "q", 0, messages)
	m, said, end := ends{guestAt + address(old), old.Addr, guestAt + address(here), "/"}.migration()
	defer end()
	ctx, stop := context.WithTimeout(t.Context(), wait.Limit)
	defer stop()
	if err := errors.Join(m.From(ctx), m.Back(ctx)); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	says(t, said, "200 messages moved to this broker", "200 messages moved to the old broker")
	ch := old.Channel()
	for i := range messages {
		if d, _, err := ch.Get("q", true); err != nil || string(d.Body) != fmt.Sprint(i) {
			t.Fatalf("message %d is %q: %v", i, d.Body, err)
		}
	}
}

// TestTransactions checks that messages with an x-transaction-id of their own are not held back, and that undecided
// transactions are reported on the way back.
func TestTransactions(t *testing.T) {
	old, here := linktest.Start(t, "old"), linktest.Start(t, "here")
	old.Queue("q")
	ids := []any{"trace-1", int32(2), ""}
	for _, id := range ids {
		old.PutWith("", "q", amqp.Table{"x-transaction-id": id})
	}
	ids = append(ids, "B")
	old.PutWith("", "q", amqp.Table{"x-transaction-id": "B", "x-transaction": "prepare"})
	old.PutWith("", "amq.transactions", amqp.Table{"x-transaction-id": "B", "x-transaction": "commit"})
	wait.Until(old.T, "the commit has its effect", func() bool { return old.Ready("q") == len(ids) })
	m, said, end := ends{guestAt + address(old), old.Addr, guestAt + address(here), "/"}.migration()
	defer end()
	if err := m.From(t.Context()); err != nil || here.Ready("q") != len(ids) {
		t.Fatalf("%d messages have arrived: %v\n%s", here.Ready("q"), err, said)
	}
	here.PutWith("", "q", amqp.Table{"x-transaction-id": "A", "x-transaction": "prepare"})
	if err := m.Back(t.Context()); err != migrate.ErrIncomplete || old.Ready("q") != len(ids) {
		t.Errorf("%d messages are back: %v", old.Ready("q"), err)
	}
	says(t, said, "undecided transactions stay at this broker; the oldest is 'A' in vhost '/'")
	old.PutWith("", "q", amqp.Table{"x-transaction-id": "C", "x-transaction": "prepare"})
	if err := m.From(t.Context()); err != migrate.ErrIncomplete {
		t.Errorf("with an undecided transaction at the old broker: %v", err)
	}
}

// TestSubscriptions checks that a subscription is reported on the way back, and keeps its messages.
func TestSubscriptions(t *testing.T) {
	old, here := linktest.Start(t, "old"), linktest.Start(t, "here")
	old.Queue("sub")
	_, err := here.Channel().QueueDeclare("log", true, false, false, false, amqp.Table{"x-queue-type": "stream"})
	here.Must(err)
	here.PutWith("", "log", nil)
	_, err = here.Channel().QueueDeclare("sub", true, false, false, false,
		amqp.Table{"x-subscribe": "log", "x-stream-offset": "first"})
	here.Must(err)
	m, said, end := ends{guestAt + address(old), old.Addr, guestAt + address(here), "/"}.migration()
	defer end()
	if err := m.Back(t.Context()); err != migrate.ErrIncomplete || here.Ready("sub") != 1 {
		t.Errorf("%d messages have stayed: %v", here.Ready("sub"), err)
	}
	says(t, said, "a subscription of the stream 'log', which cannot be migrated; its 1 messages stay")
}

// TestSameBroker checks that a migration from a broker to itself is detected.
func TestSameBroker(t *testing.T) {
	one, two := linktest.Start(t, "one"), linktest.Start(t, "two")
	for _, old := range []*linktest.Site{one, two} {
		m, _, end := ends{OldAPI: guestAt + address(old), NewAPI: guestAt + address(one)}.migration()
		if got := m.SameBroker(t.Context()); got != (old == one) {
			t.Errorf("from %s to %s is circular: %v", old.API.Where(), one.API.Where(), got)
		}
		end()
	}
}

func (b *bench) migration(t *testing.T) (*migrate.Migration, *strings.Builder) {
	m, said, end := b.ends.migration()
	t.Cleanup(end)
	return m, said
}

// address returns the address of a site's management API.
func address(s *linktest.Site) string { return s.API.Where()[strings.LastIndex(s.API.Where(), "/")+1:] }

// says fails the test unless the output contains each of the lines.
func says(t *testing.T, said *strings.Builder, lines ...string) {
	t.Helper()
	for _, l := range lines {
		if !strings.Contains(said.String(), l) {
			t.Errorf("this is not said: %s\nbut\n%s", l, said)
		}
	}
	said.Reset()
}

// all checks that definitions and messages are migrated unchanged, and that those that cannot be migrated are reported.
func (b *bench) all(t *testing.T) {
	old, warren := b.old, b.warren
	ch, full := b.fill(t)

	m, said := b.migration(t)
	b.awaitStatistics(t)
	old.Must(m.DryRun(t.Context()))
	says(t, said, "'log' in vhost '"+old.VHost+"': a stream with 1 ", "'s' of component 'shovel'",
		"definitions to create: vhosts 1,", "'mine' in vhost '"+old.VHost+"': belongs to its connection",
		"'plain' in vhost '"+old.VHost+"': 2 messages to move")
	var none any
	if err := warren.API.Get(t.Context(), linktest.Path("vhosts", old.VHost), &none); client.Refused(err) != 404 {
		t.Errorf("a dry run has made the vhost: %v", err)
	}

	if err := m.From(t.Context()); !errors.Is(err, migrate.ErrIncomplete) {
		t.Fatal(err, said)
	}
	says(t, said, "definitions created: ",
		"'plain' in vhost '"+old.VHost+"': 2 messages moved to this broker, which has 2 now",
		"'log' in vhost '"+old.VHost+"': a stream; 1 messages copied",
		"'passing' in vhost '"+old.VHost+"': 3 messages moved",
		"'other' in vhost '"+old.VHost+"': clients have ")
	here := warren.Channel()
	for _, want := range []struct{ queue, exchange, key string }{
		{"plain", "migrated", "a.b"}, {"plain", "migrated", "plain"}, {"priorities", "migrated", "a.b"},
	} {
		d, ok, err := here.Get(want.queue, true)
		if err != nil || !ok {
			t.Fatal(want.queue, ok, err)
		}
		got := amqp.Publishing{Headers: d.Headers, ContentType: d.ContentType, ContentEncoding: d.ContentEncoding,
			DeliveryMode: d.DeliveryMode, Priority: d.Priority, CorrelationId: d.CorrelationId, ReplyTo: d.ReplyTo,
			Expiration: d.Expiration, MessageId: d.MessageId, Timestamp: d.Timestamp, Type: d.Type, UserId: d.UserId,
			AppId: d.AppId, Body: d.Body}
		if !reflect.DeepEqual(got, full) || d.Exchange != want.exchange || d.RoutingKey != want.key {
			t.Errorf("%s: there came %s %s %+v", want.queue, d.Exchange, d.RoutingKey, got)
		}
	}
	old.Must(ch.Close()) // requeues its unacknowledged messages
	if err := m.From(t.Context()); err != nil {
		t.Fatal(err, said)
	}
	says(t, said, "definitions: all are there", "'other' in vhost '"+old.VHost+"': ")
	for queue, want := range map[string]int{"plain": 0, "priorities": 2, "other": 2, "passing": 3} {
		if got := warren.Ready(queue); got != want {
			t.Errorf("%s has %d messages, want %d", queue, got, want)
		}
		if left := old.Ready(queue); left != 0 {
			t.Errorf("%s still has %d messages", queue, left)
		}
	}
	for _, s := range []*linktest.Site{old, warren} {
		if err := s.API.Get(t.Context(), "/users/mqctl-migration", &none); client.Refused(err) != 404 {
			t.Errorf("the user who moved messages is still there: %v", err)
		}
	}
}

// fill gives the old broker definitions and messages of all kinds. It returns a channel with unacknowledged messages,
// and a message that has all properties.
func (b *bench) fill(t *testing.T) (*amqp.Channel, amqp.Publishing) {
	old := b.old
	ch := old.Channel()
	old.Must(ch.ExchangeDeclare("topics", "topic", true, false, false, false, nil))
	for name, args := range map[string]amqp.Table{
		"plain": nil, "other": nil, "priorities": {"x-max-priority": int32(9)}, "log": {"x-queue-type": "stream"},
	} {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		old.Must(err)
		old.Must(ch.QueueBind(name, "a.#", "topics", false, nil))
	}
	_, err := ch.QueueDeclare("passing", true, true, false, false, nil)
	old.Must(err)
	_, err = ch.QueueDeclare("mine", false, false, true, false, nil)
	old.Must(err)
	old.Must(ch.QueueBind("mine", "b", "topics", false, nil))
	old.Parameter("shovel", "s", map[string]any{
		"src-uri": "amqp://", "src-queue": "gone", "dest-uri": "amqp://", "dest-queue": "gone too",
	})
	if !old.IsRabbitMQ4() { // which has no mirrored queues
		old.Must(old.API.Put(t.Context(), linktest.Path("policies", old.VHost, "ha"),
			map[string]any{"pattern": "^p", "definition": map[string]any{"ha-mode": "all"}}))
	}
	full := amqp.Publishing{
		Headers:     amqp.Table{"s": "v", "n": int64(7), "t": amqp.Table{"b": true}, "CC": []any{"other"}},
		ContentType: "text/x", ContentEncoding: "gzip", DeliveryMode: amqp.Persistent, Priority: 4,
		CorrelationId: "c", ReplyTo: "r", Expiration: "86400000", MessageId: "m", Timestamp: time.Unix(1e9, 0),
		Type: "t", UserId: "guest", AppId: "a", Body: []byte("full"),
	}
	old.Must(ch.Confirm(false))
	for _, to := range [][2]string{{"topics", "a.b"}, {"", "plain"}} {
		sent, err := ch.PublishWithDeferredConfirm(to[0], to[1], true, false, full)
		old.Must(err)
		sent.Wait()
	}
	old.Put("", "passing", 0, 3)
	old.Put("", "mine", 0, 1)
	old.Put("", "priorities", 0, 2) // after the one with a priority
	held, err := ch.Consume("other", "", false, false, false, false, nil)
	old.Must(err)
	<-held
	return ch, full
}

// awaitStatistics waits until the old broker's API shows the messages from fill.
func (b *bench) awaitStatistics(t *testing.T) {
	old := b.old
	wait.Until(old.T, "its API knows what is in the queues", func() bool {
		var all []struct {
			Name    string
			Ready   int `json:"messages_ready"`
			Unacked int `json:"messages_unacknowledged"`
		}
		old.Must(old.API.Get(t.Context(), linktest.Path("queues", old.VHost), &all))
		known := 0
		for _, q := range all {
			want, ok := map[string][2]int{"mine": {1, 0}, "plain": {2, 0}, "other": {0, 2}, "log": {1, 0}}[q.Name]
			if ok && want == [2]int{q.Ready, q.Unacked} {
				known++
			}
		}
		return known == 4
	})
}

// ordered consumes all n messages of a queue, which have to be numbered in order. Repetitions are allowed.
func ordered(t *testing.T, s *linktest.Site, queue string, n int) {
	t.Helper()
	ch := s.Channel()
	defer ch.Close()
	in, err := ch.Consume(queue, "", true, false, false, false, nil)
	s.Must(err)
	late := time.After(5 * time.Minute)
	for next := 0; next < n; {
		select {
		case d := <-in:
			got, err := strconv.Atoi(string(d.Body))
			s.Must(err)
			if got > next {
				t.Fatalf("message %d comes where %d should", got, next)
			}
			if got == next {
				next++
			}
		case <-late:
			t.Fatalf("%d of %d messages have come", next, n)
		}
	}
	wait.Until(s.T, "the queue is empty", func() bool { return s.Ready(queue) == 0 })
}

// killed checks that a migration continues after it was killed, and that no message is lost or out of order.
func (b *bench) killed(t *testing.T) {
	const n = 10000
	b.old.Queue("killed")
	b.old.Put("", "killed", 0, n)
	settings, err := json.Marshal(b.ends)
	b.old.Must(err)
	for range 2 {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), endsVariable+"="+string(settings))
		cmd.Stderr = os.Stderr
		out, err := cmd.StdoutPipe()
		b.old.Must(err)
		b.old.Must(cmd.Start())
		for moving := 0; moving < 3000; {
			k, err := out.Read(make([]byte, 7))
			if err != nil {
				t.Fatal("it has ended before it was killed: ", err)
			}
			moving += k / 7
		}
		cmd.Process.Kill()
		cmd.Wait()
	}
	m, said := b.migration(t)
	wait.Until(b.warren.T, "the broker knows that it was killed", func() bool {
		err = m.From(t.Context())
		return err == nil || !strings.Contains(err.Error(), "another migration")
	})
	if err != nil {
		t.Fatal(err, said)
	}
	if b.old.Ready("killed") != 0 {
		t.Error("messages are left")
	}
	ordered(t, b.warren, "killed", n)
}

// turned interrupts a migration and its reversal, and checks that a complete reversal restores the old queue.
func (b *bench) turned(t *testing.T) {
	const n = 5000
	b.old.Queue("turned")
	b.old.Put("", "turned", 0, n)
	for _, way := range []func(*migrate.Migration, context.Context) error{
		(*migrate.Migration).From, (*migrate.Migration).Back,
	} {
		ctx, stop := context.WithCancel(t.Context())
		m, said := b.migration(t)
		m.Queues = regexp.MustCompile("^turned$")
		m.Progress = func(_ string, done, _ uint64) {
			if done > n/3 {
				stop()
			}
		}
		if err := way(m, ctx); !errors.Is(err, context.Canceled) {
			t.Fatal(err, said)
		}
		stop()
	}
	m, said := b.migration(t)
	if err := m.Back(t.Context()); err != nil {
		t.Fatal(err, said)
	}
	if b.warren.Ready("turned") != 0 {
		t.Error("messages are left")
	}
	ordered(t, b.old, "turned", n)
}

// TestFromWarren migrates quotas, and a queue that was changed on each side.
func TestFromWarren(t *testing.T) {
	old, here := linktest.Start(t, "old"), linktest.Start(t, "here")
	alter := func(s *linktest.Site, queue string, change map[string]any) {
		s.Queue(queue)
		s.Must(s.API.Do(t.Context(), client.Request{Method: "PATCH", Path: "/queues/%2F/" + queue, In: change}))
	}
	alter(old, "a", map[string]any{"name": "a2", "arguments": map[string]any{"x-max-length": 5}})
	alter(here, "b", map[string]any{"name": "b2"})
	old.Queue("b")
	const quotas = `{"users": [{"name": "ann", "password": "ann", "tags": "", "limits": {"max-publish-rate": 7}}],
		"parameters": [{"vhost": "/", "component": "vhost-limits", "name": "limits", "value": {"max-bytes": 99999}}]}`
	old.Must(old.API.Post(t.Context(), "/definitions?strict=true", strings.NewReader(quotas), nil))
	old.Put("", "a", 0, 1)
	old.Put("", "b", 0, 1)
	m, said, end := ends{guestAt + address(old), old.Addr, guestAt + address(here), ""}.migration()
	defer end()
	if err := m.From(t.Context()); err != nil {
		t.Fatal(err, said)
	}
	says(t, said, "definitions created: users 1, parameters 1, queues 1")
	here.Must(here.API.Get(t.Context(), "/user-limits", said))
	here.Must(here.API.Get(t.Context(), "/vhost-limits", said))
	says(t, said, `"max-publish-rate":7`, `"max-bytes":99999`)
	here.Queue("a") // as it was declared at first
	here.Put("", "a", 1, 1)
	if a, b := here.Ready("a2"), here.Ready("b2"); a != 2 || b != 1 {
		t.Errorf("the queues have %d and %d messages", a, b)
	}
}
