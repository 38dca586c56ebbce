package rocketmq_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/leak"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// All readers, writers and jobs must have ended when the tests end.
func TestMain(m *testing.M) {
	wait.RaiseParallelism()
	leak.Main(m)
}

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %.500v, want %.500v", what, got, want)
	}
}

func start(t testing.TB, nodes int, settings ...string) *warrentest.Broker {
	t.Helper()
	return warrentest.Start(bubble.Host{TB: t}, warrentest.Nodes(nodes),
		warrentest.Settings(strings.Join(settings, "\n")))
}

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

// A client fails its test after any error.
type client struct {
	*rmq.Conn
	t testing.TB
}

func dial(t testing.TB, n *warrentest.Node) client {
	t.Helper()
	c := client{rmq.Dial(t, n.RocketMQAddr()), t}
	c.Timeout = max(c.Timeout, 2*time.Minute)
	return c
}

// dialAs adds a user with the same expression for all permissions, and with an access key of the user's name.
func dialAs(t testing.TB, n *warrentest.Node, user, expression string) client {
	t.Helper()
	api(t, n, "PUT", "users/"+user, `{"password": "unused", "tags": ""}`)
	grant(t, n, user, expression, expression, expression)
	api(t, n, "POST", "warren/access-keys",
		fmt.Sprintf(`{"user": %q, "vhost": "/", "id": %[1]q, "secret": "secret"}`, user))
	c := dial(t, n)
	c.Key, c.Secret = user, "secret"
	return c
}

func grant(t testing.TB, n *warrentest.Node, user, configure, write, read string) {
	t.Helper()
	api(t, n, "PUT", "permissions/%2F/"+user,
		fmt.Sprintf(`{"configure": %q, "write": %q, "read": %q}`, configure, write, read))
}

func (c client) do(r rmq.Command) rmq.Command {
	c.t.Helper()
	return c.Must(c.t, r)
}

func (c client) answer(opaque int) rmq.Command {
	c.t.Helper()
	answer, err := c.Answer(opaque)
	must(c.t, err)
	return answer
}

func (c client) request(code int) rmq.Command {
	c.t.Helper()
	r, err := c.Request(code)
	must(c.t, err)
	return r
}

// expect makes a request, whose answer must have a code and a remark with a text.
func (c client) expect(r rmq.Command, code int, text string) rmq.Command {
	c.t.Helper()
	answer := c.answer(c.Ask(r))
	if answer.Code != code || !strings.Contains(answer.Remark, text) {
		c.t.Fatalf("request %d %.200v: answer %d %q, want %d %q",
			r.Code, r.Fields, answer.Code, answer.Remark, code, text)
	}
	return answer
}

// silent fails the test if a wanted command comes within ten simulated seconds.
func (c client) silent(what string, wanted func(rmq.Command) bool) {
	c.t.Helper()
	defer func(d time.Duration) { c.Timeout = d }(c.Timeout)
	c.Timeout = 10 * time.Second
	if got, err := c.Await(wanted); err == nil {
		c.t.Fatalf("%s: got %d %q", what, got.Code, got.Remark)
	}
}

// unanswered makes a request that must get no answer.
func (c client) unanswered(what string, r rmq.Command) {
	c.t.Helper()
	opaque := c.Ask(r)
	c.silent(what, func(got rmq.Command) bool { return got.Flag&1 != 0 && got.Opaque == opaque })
}

// closed waits until the broker closes the connection.
func (c client) closed() {
	c.t.Helper()
	if _, err := c.Await(func(rmq.Command) bool { return false }); !errors.Is(err, io.EOF) {
		c.t.Fatalf("the connection is not closed: %v", err)
	}
}

// store sends messages to queue 0.
func (c client) store(topic string, bodies ...string) {
	c.t.Helper()
	for _, body := range bodies {
		c.do(rmq.Send(topic, 0, body, nil))
	}
}

// next waits for the message at an offset of queue 0.
func (c client) next(group, topic string, offset int64) rmq.Message {
	c.t.Helper()
	return c.do(rmq.Pull(group, topic, 0, offset, time.Minute)).Messages()[0]
}

// drain repeats a pull up to the end of its queue, and returns the bodies.
func (c client) drain(pull rmq.Command) (bodies []string) {
	c.t.Helper()
	for {
		answer := c.answer(c.Ask(pull))
		if answer.Code == 19 {
			return bodies
		}
		if answer.Code != 0 && answer.Code != 20 {
			c.t.Fatalf("pull: answer %d %q", answer.Code, answer.Remark)
		}
		for _, m := range answer.Messages() {
			bodies = append(bodies, m.Body)
		}
		pull = pull.With("queueOffset", answer.Number("nextBeginOffset"))
	}
}

// read returns the bodies in queue 0.
func (c client) read(group, topic string) []string {
	c.t.Helper()
	return c.drain(rmq.Pull(group, topic, 0, 0, 0))
}

// hears waits until the client is told of a change, after which its group has the given members.
func (c client) hears(group string, members ...string) {
	c.t.Helper()
	for {
		equal(c.t, "the changed group", c.request(40).Fields["consumerGroup"], group)
		if slices.Equal(c.answer(c.Ask(rmq.ListMembers(group))).Members(), members) {
			return
		}
	}
}

func list(items ...string) []string { return items }
