package logins

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/providers"
)

// consume starts a consumer of each queue, with the queue's name as its tag. It returns the tags that are cancelled.
func (b *broker) consume(c *amqp.Connection, queues ...string) <-chan string {
	b.t.Helper()
	ch, err := c.Channel()
	b.must(err)
	b.must(ch.Qos(1, 0, false))
	for _, q := range queues {
		_, err := ch.Consume(q, q, false, false, false, false, nil)
		b.must(err)
	}
	return ch.NotifyCancel(make(chan string, len(queues)))
}

// TestRenewalEndsReaders renews the tokens of both protocols by ones that allow only one of two streams.
func TestRenewalEndsReaders(t *testing.T) {
	t.Parallel()
	i := providers.StartIssuer(t)
	b := start(t, tokensFirst+i.Settings())
	all := i.Token(providers.Claims{"scope": "warren.read:*/*"})
	news := i.Token(providers.Claims{"scope": "warren.read:*/news"})
	s, err := net.Dial("tcp", b.stream)
	b.must(err)
	defer s.Close()
	s.SetDeadline(time.Now().Add(3 * time.Minute))
	streamSend(s, wire.PeerProperties, []byte{0, 0, 0, 0})
	streamSend(s, wire.SaslHandshake)
	streamLogin(s, all)
	streamSend(s, wire.Open, []byte("\x00\x01/"))
	for id, name := range []string{"news", "salaries"} {
		b.want(b.call(nil, guest, "PUT queues/%2F/"+name+` {"durable":true,"arguments":{"x-queue-type":"stream"}}`),
			"201")
		const first, credit, noProperties = "\x00\x01", "\x00\x01", "\x00\x00\x00\x00"
		streamSend(s, wire.Subscribe, []byte{byte(id), 0, byte(len(name))}, []byte(name+first+credit+noProperties))
	}
	streamLogin(s, news)
	streamSend(s, wire.Close, []byte{0, 1, 0, 0})
	output, _ := io.ReadAll(s)
	var ended []string
	for len(output) > 0 {
		frame := output[wire.SizeBytes:][:binary.BigEndian.Uint32(output)]
		if bytes.HasPrefix(frame, []byte{0, byte(wire.MetadataUpdate)}) {
			ended = append(ended, string(frame[8:])) // behind key, version, code and length
		}
		output = output[wire.SizeBytes+len(frame):]
	}
	b.want(fmt.Sprint(ended), "[salaries]")

	c := b.connect("", all)
	cancelled := b.consume(c, "news", "salaries")
	b.must(c.UpdateSecret(news, ""))
	b.want(fmt.Sprint(<-cancelled, " and ", len(cancelled)), "salaries and 0")
	b.awaitLog("is cancelled: read access to queue 'salaries' in vhost '/' refused for user 'app'")
}

// TestServiceEndsReaders has the HTTP service change its mind about a queue of one user, and the vhost of another.
func TestServiceEndsReaders(t *testing.T) {
	t.Parallel() // it waits for a review most of the time
	var strict atomic.Bool
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user := r.PostFormValue("username")
		if strict.Load() && (user == "ann" && r.PostFormValue("name") == "q" || user == "bob" && r.PostForm.Has("ip")) {
			fmt.Fprint(w, "deny")
		} else {
			fmt.Fprint(w, "allow")
		}
	}))
	defer service.Close()
	b := start(t, fmt.Sprintf("auth_backends.1 = http\nauth_http.user_path = %[1]s\nauth_http.vhost_path = %[1]s\n"+
		"auth_http.resource_path = %[1]s\n", service.URL))
	ann, bob := b.connect("ann", "a"), b.connect("bob", "b")
	ch, err := ann.Channel()
	b.must(err)
	_, err = ch.QueueDeclare("q", true, false, false, false, nil)
	b.must(err)
	cancelled, closed := b.consume(ann, "q"), bob.NotifyClose(make(chan *amqp.Error, 1))
	strict.Store(true)
	b.want(<-cancelled, "q")
	b.want(outcome(<-closed), "320 CONNECTION_FORCED - access to vhost '/' refused for user 'bob'")
}

// TestRevokedOnAnotherNode takes a permission away at one node, while the consumer is at the other.
func TestRevokedOnAnotherNode(t *testing.T) {
	t.Parallel()
	two := startTwo(t, "", "")
	a, b := two[0], two[1]
	a.want(a.call(nil, guest, `PUT queues/%2F/q {"durable":true}`), "201")
	cancelled := b.consume(b.connect("guest", "guest"), "q")
	a.want(a.call(nil, guest, `PUT permissions/%2F/guest {"configure":"","write":"","read":""}`), "204")
	b.want(<-cancelled, "q")
}
