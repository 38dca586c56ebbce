package kafka_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

var be = binary.BigEndian

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func start(t testing.TB, settings ...string) *warrentest.Node {
	t.Helper()
	return warrentest.Start(bubble.Host{TB: t}, warrentest.Settings(strings.Join(settings, "\n"))).Node(0)
}

// A client sends single requests, and neither repeats nor negotiates anything.
type client struct {
	t              testing.TB
	nc             net.Conn
	sent, received int32 // the last correlation ids
}

func dial(t testing.TB, n *warrentest.Node) *client {
	t.Helper()
	nc, err := bubble.Dial(t, n.KafkaAddr())
	must(t, err)
	return newClient(t, nc)
}

func newClient(t testing.TB, nc net.Conn) *client {
	t.Cleanup(func() { nc.Close() })
	must(t, nc.SetDeadline(time.Now().Add(wait.Limit)))
	return &client{t: t, nc: nc}
}

func encode(req kmsg.Request, correlation int32) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, correlation)
}

// framed returns the parts after their size.
func framed(parts ...[]byte) []byte {
	body := bytes.Join(parts, nil)
	return append(be.AppendUint32(nil, uint32(len(body))), body...)
}

// send sends requests with one write.
func (c *client) send(requests ...kmsg.Request) {
	c.t.Helper()
	var b []byte
	for _, req := range requests {
		if p, ok := req.(*kmsg.ProduceRequest); ok && p.Acks == 0 {
			b = append(b, encode(req, -1)...)
			continue
		}
		c.sent++
		b = append(b, encode(req, c.sent)...)
	}
	c.write(b)
}

func (c *client) write(b []byte) {
	c.t.Helper()
	_, err := c.nc.Write(b)
	must(c.t, err)
}

func (c *client) frame() []byte {
	c.t.Helper()
	var size uint32
	must(c.t, binary.Read(c.nc, be, &size))
	b := make([]byte, size)
	_, err := io.ReadFull(c.nc, b)
	must(c.t, err)
	return b
}

// receive reads the next response, which must be for req. kmsg must encode the response to the same bytes.
func (c *client) receive(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	b, resp := c.frame(), req.ResponseKind()
	c.received++
	equal(c.t, "the correlation id", int32(be.Uint32(b)), c.received)
	b = b[4:]
	if resp.IsFlexible() && resp.Key() != kmsg.ApiVersions.Int16() {
		equal(c.t, "the tags of the header", b[0], 0)
		b = b[1:]
	}
	must(c.t, resp.ReadFrom(b))
	if again := resp.AppendTo(nil); !bytes.Equal(again, b) {
		c.t.Fatalf("%T %d is %.200x, and kmsg writes %.200x", resp, resp.GetVersion(), b, again)
	}
	return resp
}

func (c *client) ask(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	c.send(req)
	return c.receive(req)
}

// expect asks, and requires an error. nil stands for no error.
func (c *client) expect(req kmsg.Request, want *kerr.Error) kmsg.Response {
	c.t.Helper()
	resp := c.ask(req)
	if got := errorOf(resp); got != want {
		c.t.Fatalf("%T %d: got the error %v, want %v: %+v", req, req.GetVersion(), got, want, resp)
	}
	return resp
}

// call asks, and requires a response without errors.
func call[R kmsg.Response](c *client, req kmsg.Request) R {
	c.t.Helper()
	return c.expect(req, nil).(R)
}

// expectEnd requires that the broker closes the connection, and sends nothing before.
func (c *client) expectEnd() {
	c.t.Helper()
	rest, err := io.ReadAll(c.nc)
	if len(rest) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("got %.100q and %v, want the end of the connection", rest, err)
	}
}

// errorOf returns the first error anywhere in a response; nil if there is none.
func errorOf(resp kmsg.Response) *kerr.Error {
	return kerr.TypedErrorForCode(firstCode(reflect.ValueOf(resp).Elem()))
}

func firstCode(v reflect.Value) (code int16) {
	switch {
	case v.Kind() == reflect.Struct:
		if f := v.FieldByName("ErrorCode"); f.IsValid() {
			code = int16(f.Int())
		}
		for i := 0; i < v.NumField() && code == 0; i++ {
			code = firstCode(v.Field(i))
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
		for i := 0; i < v.Len() && code == 0; i++ {
			code = firstCode(v.Index(i))
		}
	}
	return code
}

// api calls the management API, and returns the body of a successful response.
func api(t testing.TB, n *warrentest.Node, method, path, body string) string {
	t.Helper()
	r, err := http.NewRequest(method, n.ManagementURL()+"/api/"+path, strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	response, err := bubble.HTTP(t).Do(r)
	must(t, err)
	defer response.Body.Close()
	answer, _ := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		t.Fatalf("%s %s: %d %s", method, path, response.StatusCode, answer)
	}
	return string(answer)
}

// await waits until the answer to a GET contains a text.
func await(t testing.TB, n *warrentest.Node, path, text string) {
	t.Helper()
	wait.UntilNil(t, path, func() error {
		if answer := api(t, n, "GET", path, ""); !strings.Contains(answer, text) {
			return fmt.Errorf("%s lacks %s", answer, text)
		}
		return nil
	})
}

// channel returns an AMQP channel with confirms, on a connection of its own.
func channel(t testing.TB, n *warrentest.Node) *amqp.Channel {
	t.Helper()
	conn, err := bubble.DialAMQP(t, n.URL())
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(t, err)
	must(t, ch.Confirm(false), ch.Qos(100, 0, false))
	return ch
}

func declare(t testing.TB, ch *amqp.Channel, name string, arguments amqp.Table) {
	t.Helper()
	_, err := ch.QueueDeclare(name, true, false, false, false, arguments)
	must(t, err)
}

func publish(t testing.TB, ch *amqp.Channel, exchange, key string, m amqp.Publishing) {
	t.Helper()
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
	must(t, err)
	equal(t, "the confirm", confirm.Wait(), true)
}

// consume returns a function that waits for the next delivery.
func consume(t testing.TB, ch *amqp.Channel, queue string, arguments amqp.Table) func() amqp.Delivery {
	t.Helper()
	deliveries, err := ch.Consume(queue, "", false, false, false, false, arguments)
	must(t, err)
	return func() (d amqp.Delivery) {
		t.Helper()
		select {
		case d = <-deliveries:
		case <-time.After(wait.Limit):
			t.Fatalf("no delivery from %s", queue)
		}
		return d
	}
}

func limited(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	t.Cleanup(cancel)
	return ctx
}

// franz returns a client of franz-go.
func franz(t testing.TB, n *warrentest.Node, more ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(more, kgo.SeedBrokers(n.KafkaAddr()), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))...)
	must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// poll returns the next count records.
func poll(t testing.TB, cl *kgo.Client, count int) (records []*kgo.Record) {
	t.Helper()
	for ctx := limited(t); len(records) < count; {
		fetches := cl.PollRecords(ctx, count-len(records))
		must(t, fetches.Err())
		records = append(records, fetches.Records()...)
	}
	return records
}
