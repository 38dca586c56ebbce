package warrentest_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/wait"
)

// The settings of the garbage collector in these tests.
const gcPercent, memoryLimit = 123, 1 << 40

// defaultLog has all output of the default logger.
var defaultLog bytes.Buffer

// No broker of any test leaves a goroutine behind.
func TestMain(m *testing.M) {
	debug.SetGCPercent(gcPercent)
	debug.SetMemoryLimit(memoryLimit)
	slog.SetDefault(slog.New(slog.NewTextHandler(&defaultLog, nil))) // package log writes there too
	wait.RaiseParallelism()
	leak.Main(m)
}

// expectProcessUntouched checks that no broker so far has changed the collector's settings, or used the default logger.
func expectProcessUntouched(t *testing.T) {
	t.Helper()
	percent, limit := debug.SetGCPercent(gcPercent), debug.SetMemoryLimit(memoryLimit)
	if percent != gcPercent || limit != memoryLimit {
		t.Errorf("the collector was set to %d%% and %d bytes", percent, limit)
	}
	slog.Info("probe")
	if strings.Count(defaultLog.String(), "\n") != 1 {
		t.Errorf("the default logger was replaced or used: %q", &defaultLog)
	}
	defaultLog.Reset()
}

// A recorder is a warrentest.TB that keeps the log and the failure, and whose caller runs the cleanups.
type recorder struct {
	dirs     []string
	cleanups []func()
	failure  string

	mu  sync.Mutex // guards log
	log strings.Builder
}

func (r *recorder) Helper()          {}
func (r *recorder) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func (r *recorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
	panic(r.failure)
}

func (r *recorder) Logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(&r.log, format+"\n", args...)
}

func (r *recorder) logged() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.String()
}

func (r *recorder) TempDir() string {
	dir, err := os.MkdirTemp("", "warrentest-")
	if err != nil {
		r.Fatalf("%v", err)
	}
	r.dirs = append(r.dirs, dir)
	r.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// end runs the cleanups, as the end of a test does.
func (r *recorder) end() {
	for _, f := range slices.Backward(r.cleanups) {
		f()
	}
	r.cleanups = nil
}

// failureOf runs a test, and returns the message of its Fatalf, or "".
func failureOf(test func(*recorder)) (failure string) {
	r := new(recorder)
	defer r.end()
	defer func() {
		if r.failure != "" {
			recover()
			failure = r.failure
		}
	}()
	test(r)
	return ""
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// A client is a connection with one channel, in confirm mode.
type client struct {
	*amqp.Channel
	conn   *amqp.Connection
	closed chan *amqp.Error
}

func connect(t testing.TB, url string) client {
	t.Helper()
	conn, err := amqp.Dial(url)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(t, err)
	must(t, ch.Confirm(false))
	return client{ch, conn, conn.NotifyClose(make(chan *amqp.Error, 1))}
}

// declare declares a durable queue of the given type.
func (c client) declare(t testing.TB, queue, kind string) {
	t.Helper()
	_, err := c.QueueDeclare(queue, true, false, false, false, amqp.Table{"x-queue-type": kind})
	must(t, err)
}

// inspect declares a queue passively.
func (c client) inspect(queue string) (amqp.Queue, error) {
	return c.QueueDeclarePassive(queue, false, false, false, false, nil)
}

// send publishes a persistent message, and does not wait for the confirm.
func (c client) send(queue, body string) (*amqp.DeferredConfirmation, error) {
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body)}
	return c.PublishWithDeferredConfirm("", queue, false, false, m)
}

// publish publishes a persistent message, and waits for the confirm.
func (c client) publish(t testing.TB, queue, body string) {
	t.Helper()
	confirm, err := c.send(queue, body)
	must(t, err)
	if !confirm.Wait() {
		t.Fatalf("a message for %s was not confirmed", queue)
	}
}

// expect takes a message from a queue, and compares its body.
func (c client) expect(t testing.TB, queue, want string) {
	t.Helper()
	m, ok, err := c.Get(queue, true)
	if err != nil || !ok || string(m.Body) != want {
		t.Fatalf("%s: got %v, %.40q, %v; want %.40q", queue, ok, m.Body, err, want)
	}
}

// expectLostSocket waits for the end of the connection, which must not be a connection.close.
func (c client) expectLostSocket(t testing.TB) {
	t.Helper()
	if e := <-c.closed; e == nil || e.Server {
		t.Errorf("the connection ended with %v, want the loss of its socket", e)
	}
}

// needsLinux skips a test of the reservation of ports.
func needsLinux(t testing.TB) {
	if runtime.GOOS != "linux" {
		t.Skip("needs Linux: other systems cannot reserve ports")
	}
}
