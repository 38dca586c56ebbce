package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/machine/longlock"
	"github.com/warrenmq/warren/internal/mgmt/client"
	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/mqctl/backup/bucket"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// A site is a broker with clients on its first node.
type site struct {
	*warrentest.Broker
	t   *testing.T
	api *client.Client
}

func start(t *testing.T, nodes int) *site {
	if nodes > 1 {
		long.SkipIfShort(t)
	}
	s := &site{Broker: warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(nodes)), t: t}
	s.api = s.connect(0)
	return s
}

func (s *site) connect(node int) *client.Client {
	return s.login(s.Node(node).ManagementURL(), "guest")
}

// login returns a client for a user whose password is the same as the name.
func (s *site) login(url, user string) *client.Client {
	api, err := client.New(client.Options{URL: url, User: user, Password: user, Dial: bubble.Dialer(s.t)})
	must(s.t, err)
	s.t.Cleanup(api.Close)
	return api
}

// intercept makes s.api pass its requests one at a time, and call before with the path of each request.
func (s *site) intercept(before func(path string)) {
	target, err := url.Parse(s.ManagementURL())
	must(s.t, err)
	var turn longlock.Mutex
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = bubble.HTTP(s.t).Transport
	server := bubble.NewServer(s.t, func(w http.ResponseWriter, r *http.Request) {
		turn.Lock()
		defer turn.Unlock()
		before(r.URL.Path)
		proxy.ServeHTTP(w, r)
	})
	server.Start()
	s.api = s.login(server.URL, "guest")
}

// define imports definitions, which are the members of a JSON object.
func (s *site) define(members string) {
	s.t.Helper()
	must(s.t, s.api.Post(s.t.Context(), "/definitions?strict=true", strings.NewReader("{"+members+"}"), nil))
}

// queues declares durable queues of the default vhost. Each is a name, which the members of its arguments may follow.
func (s *site) queues(list ...string) {
	s.t.Helper()
	for i, q := range list {
		name, arguments, _ := strings.Cut(q, " ")
		list[i] = fmt.Sprintf(`{"vhost": "/", "name": %q, "arguments": {%s}}`, name, arguments)
	}
	s.define(`"queues": [` + strings.Join(list, ",") + "]")
}

func (s *site) channel() *amqp.Channel {
	s.t.Helper()
	conn, err := bubble.DialAMQP(s.t, s.URL())
	must(s.t, err)
	s.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(s.t, err)
	must(s.t, ch.Confirm(false))
	return ch
}

// publish publishes persistent messages, and waits for their confirms.
func (s *site) publish(exchange, key string, messages ...amqp.Publishing) {
	s.t.Helper()
	ch := s.channel()
	var confirms []*amqp.DeferredConfirmation
	for _, m := range messages {
		if m.DeliveryMode == 0 {
			m.DeliveryMode = amqp.Persistent
		}
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
		must(s.t, err)
		confirms = append(confirms, confirm)
	}
	for _, confirm := range confirms {
		if !confirm.Wait() {
			s.t.Fatalf("a message to %s is refused", key)
		}
	}
}

// numbered returns messages whose bodies are the numbers from from to before to, and then size random bytes.
func numbered(from, to, size int) (messages []amqp.Publishing) {
	for n := from; n < to; n++ {
		noise := make([]byte, size)
		rand.NewChaCha8([32]byte{byte(n), byte(n >> 8), byte(n >> 16)}).Read(noise)
		messages = append(messages, amqp.Publishing{Body: fmt.Appendf(nil, "%d %s", n, noise)})
	}
	return messages
}

func numberOf(body []byte) int {
	text, _, _ := bytes.Cut(body, []byte(" "))
	n, _ := strconv.Atoi(string(text))
	return n
}

func span(from, to int) (numbers []int) {
	for n := from; n < to; n++ {
		numbers = append(numbers, n)
	}
	return numbers
}

// take gets and acknowledges at most n messages of a queue.
func (s *site) take(queue string, n int) (list []amqp.Delivery) {
	s.t.Helper()
	for ch := s.channel(); len(list) < n; {
		d, ok, err := ch.Get(queue, true)
		must(s.t, err)
		if !ok {
			break
		}
		list = append(list, d)
	}
	return list
}

// expect empties a queue, which must have the messages with these numbers, in order.
func (s *site) expect(queue string, want []int) []amqp.Delivery {
	s.t.Helper()
	list := s.take(queue, len(want)+1)
	var got []int
	for _, d := range list {
		got = append(got, numberOf(d.Body))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("%s has %d messages %.200s, want %d: %.200s",
			queue, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
	return list
}

// awaitReady waits until a queue has n ready messages.
func (s *site) awaitReady(queue string, n int) {
	s.t.Helper()
	ch := s.channel()
	wait.Until(s.t, fmt.Sprintf("%s has %d messages", queue, n), func() bool {
		q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		must(s.t, err)
		return q.Messages == n
	})
}

func (s *site) has(path ...string) bool {
	s.t.Helper()
	err := s.api.Get(s.t.Context(), client.Path(path...), nil)
	if client.Refused(err) != http.StatusNotFound {
		must(s.t, err)
	}
	return err == nil
}

func newRepo(t *testing.T) *Repository {
	r, err := Open(t.TempDir(), nil)
	must(t, err)
	return r
}

// patient waits for any election.
var patient = CreateOptions{Wait: 2 * time.Minute}

// backUp makes a complete backup, and returns its manifest as a restore would read it.
func (s *site) backUp(r *Repository) *Manifest {
	s.t.Helper()
	m, err := r.Create(s.t.Context(), s.api, patient)
	must(s.t, err)
	if !m.Summary().Complete {
		s.t.Fatalf("the backup is not complete: %+v", m.Logs)
	}
	m, err = r.Load(s.t.Context(), m.ID)
	must(s.t, err)
	return m
}

func (s *site) restore(r *Repository, m *Manifest, o RestoreOptions) *Restored {
	s.t.Helper()
	done, err := r.Restore(s.t.Context(), s.api, m, o)
	must(s.t, err)
	must(s.t, done.AwaitMirrors(s.t.Context(), s.api, func() {}))
	return done
}

// as chooses one queue of the default vhost, under another name.
func as(queue, name string) RestoreOptions {
	return RestoreOptions{VHost: "/", Queues: []string{queue}, As: name}
}

// A hookedBucket calls before ahead of each operation, which fails with the error of before.
type hookedBucket struct {
	bucket.Bucket
	before func(operation, name string) error
}

func hooked(r *Repository, before func(operation, name string) error) *Repository {
	return r.WithBucket(hookedBucket{r.Bucket(), before})
}

func (b hookedBucket) Put(ctx context.Context, name string, data []byte) error {
	if err := b.before("put", name); err != nil {
		return err
	}
	return b.Bucket.Put(ctx, name, data)
}

func (b hookedBucket) Get(ctx context.Context, name string, buf []byte) ([]byte, error) {
	if err := b.before("get", name); err != nil {
		return nil, err
	}
	return b.Bucket.Get(ctx, name, buf)
}

func (b hookedBucket) Delete(ctx context.Context, name string) error {
	if err := b.before("delete", name); err != nil {
		return err
	}
	return b.Bucket.Delete(ctx, name)
}

// objects returns the names of all objects, sorted.
func objects(t *testing.T, r *Repository) (names []string) {
	for _, folder := range []string{BlockFolder, ManifestFolder, RunningFolder} {
		list, err := r.Bucket().List(t.Context(), folder)
		must(t, err)
		for _, o := range list {
			names = append(names, o.Name)
		}
	}
	slices.Sort(names)
	return names
}

func mustBeIntact(t *testing.T, r *Repository, backups int) {
	t.Helper()
	found, err := r.Check(t.Context(), Options{})
	must(t, err)
	if found.Backups != backups || len(found.Damaged) > 0 {
		t.Fatalf("%d backups with the damage %+v, want %d intact backups", found.Backups, found.Damaged, backups)
	}
}
