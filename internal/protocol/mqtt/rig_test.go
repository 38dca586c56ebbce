package mqtt_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/warrentest"
)

type options = mqttclient.Options

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func addrOf(n *warrentest.Node) string {
	u, _ := url.Parse(n.MQTTURL())
	return u.Host
}

// A device is a client that ends the test after an unexpected packet.
type device struct {
	*mqttclient.Client
	t       testing.TB
	connack *mqttclient.Reply
	early   []*mqttclient.Reply // messages that have come while another packet was expected
	lastID  uint16
}

// try sends a CONNECT, and waits for the CONNACK.
func try(t testing.TB, n *warrentest.Node, o options) *device {
	t.Helper()
	if o.User != "" {
		o.Password = cmp.Or(o.Password, o.User)
	}
	c, connack, err := mqttclient.DialWith(bubble.Dialer(t), addrOf(n), o)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return &device{Client: c, t: t, connack: connack}
}

// connect is try for a CONNECT that must succeed.
func connect(t testing.TB, n *warrentest.Node, o options) *device {
	t.Helper()
	d := try(t, n, o)
	reason, _ := d.connack.Properties.Find(mqttclient.ReasonString)
	equal(t, "the code of the CONNACK "+string(reason.Data), d.connack.Code(), mqttclient.Success)
	return d
}

// persistent returns the options for a session that outlasts the test.
func persistent(id string) options { return options{ClientID: id, Resume: true, Expiry: 3600} }

// expect returns the next packet of a type. Only messages may come before.
func (d *device) expect(t mqttclient.Type) *mqttclient.Reply {
	d.t.Helper()
	if t == mqttclient.TypePublish && len(d.early) > 0 {
		r := d.early[0]
		d.early = d.early[1:]
		return r
	}
	for {
		r, err := d.Next()
		must(d.t, err)
		if r.Type == t {
			return r
		}
		reason, _ := r.Properties.Find(mqttclient.ReasonString)
		equal(d.t, fmt.Sprintf("a packet %v %s before the %s", r.Codes, reason.Data, t), r.Type, mqttclient.TypePublish)
		d.early = append(d.early, r)
	}
}

// subscribe returns the codes of the SUBACK.
func (d *device) subscribe(o mqttclient.SubscriptionOptions, filters ...string) []mqttclient.Code {
	d.t.Helper()
	must(d.t, d.Subscribe(o, nil, filters...))
	return d.expect(mqttclient.TypeSuback).Codes
}

func message(topic, body string, qos uint8) mqttclient.Publish {
	return mqttclient.Publish{Topic: []byte(topic), Payload: []byte(body), QoS: qos}
}

func retained(topic, body string, qos uint8) mqttclient.Publish {
	p := message(topic, body, qos)
	p.Retain = true
	return p
}

// publish publishes a message completely, and returns the code of the PUBACK or PUBREC.
func (d *device) publish(p mqttclient.Publish) mqttclient.Code {
	d.t.Helper()
	d.lastID++
	p.ID = d.lastID
	must(d.t, d.Publish(p))
	switch p.QoS {
	case 0:
		d.ping()
		return mqttclient.Success
	case 1:
		return d.expect(mqttclient.TypePuback).Code()
	}
	code := d.expect(mqttclient.TypePubrec).Code()
	if !code.Failed() {
		must(d.t, d.Ack(mqttclient.TypePubrel, p.ID, 0))
		d.expect(mqttclient.TypePubcomp)
	}
	return code
}

// ping returns when the broker has handled all earlier packets.
func (d *device) ping() {
	d.t.Helper()
	_, err := d.Write([]byte(mqttclient.Pingreq))
	must(d.t, err)
	d.expect(mqttclient.TypePingresp)
}

// receive returns the next message, and acknowledges it completely.
func (d *device) receive() *mqttclient.Reply {
	d.t.Helper()
	r := d.expect(mqttclient.TypePublish)
	switch r.QoS {
	case 1:
		must(d.t, d.Ack(mqttclient.TypePuback, r.ID, 0))
	case 2:
		must(d.t, d.Ack(mqttclient.TypePubrec, r.ID, 0))
		d.expect(mqttclient.TypePubrel)
		must(d.t, d.Ack(mqttclient.TypePubcomp, r.ID, 0))
	}
	return r
}

// show returns "TOPIC=BODY QOS", followed by the flags.
func show(r *mqttclient.Reply) string {
	text := fmt.Sprintf("%s=%s %d", r.Topic, r.Payload, r.QoS)
	if r.Retain {
		text += " retain"
	}
	if r.Dup {
		text += " dup"
	}
	return text
}

// gets requires the next messages, in the form of show.
func (d *device) gets(want ...string) {
	d.t.Helper()
	for _, one := range want {
		equal(d.t, "the next message", show(d.receive()), one)
	}
}

// ended requires a DISCONNECT with a code, and the end of the connection.
func (d *device) ended(code mqttclient.Code) {
	d.t.Helper()
	if d.Version >= mqttclient.V5 {
		equal(d.t, "the code of the DISCONNECT", d.expect(mqttclient.TypeDisconnect).Code(), code)
	}
	d.CloseWrite()
	if r, err := d.Next(); err == nil {
		d.t.Fatalf("a %s instead of the end of the connection", r.Type)
	}
}

func (d *device) CloseWrite() { d.Conn.(interface{ CloseWrite() error }).CloseWrite() }

func (d *device) leave() {
	d.t.Helper()
	must(d.t, d.Disconnect(mqttclient.Success, nil))
}

// api calls the management API, and returns the status and the decoded answer.
func api(t testing.TB, n *warrentest.Node, method, path, body string) (status int, answer map[string]any) {
	t.Helper()
	r, err := http.NewRequest(method, n.ManagementURL()+"/api/"+path, strings.NewReader(body))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	response, err := bubble.HTTP(t).Do(r)
	must(t, err)
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	if response.StatusCode >= 300 && method != "GET" {
		t.Fatalf("%s %s: %s %s", method, path, response.Status, text)
	}
	json.Unmarshal(text, &answer)
	return response.StatusCode, answer
}

func queuePath(suffix string) string {
	return "queues/%2F/" + url.PathEscape("mqtt-subscription-"+suffix)
}

func hasQueue(t testing.TB, n *warrentest.Node, suffix string) bool {
	t.Helper()
	status, _ := api(t, n, "GET", queuePath(suffix), "")
	return status == http.StatusOK
}

// permit creates a user whose password is its name, with all permissions but for the topics.
func permit(t testing.TB, n *warrentest.Node, user, writeTopics, readTopics string) {
	t.Helper()
	api(t, n, "PUT", "users/"+user, fmt.Sprintf(`{"password": %q, "tags": ""}`, user))
	api(t, n, "PUT", "permissions/%2F/"+user, `{"configure": ".*", "write": ".*", "read": ".*"}`)
	permitTopics(t, n, user, writeTopics, readTopics)
}

func permitTopics(t testing.TB, n *warrentest.Node, user, write, read string) {
	t.Helper()
	api(t, n, "PUT", "topic-permissions/%2F/"+user,
		fmt.Sprintf(`{"exchange": "amq.topic", "write": %q, "read": %q}`, write, read))
}

// channel opens a channel of AMQP 0-9-1, in confirm mode.
func channel(t testing.TB, n *warrentest.Node) *amqp.Channel {
	t.Helper()
	c, err := bubble.DialAMQP(t, n.URL())
	must(t, err)
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	must(t, err)
	must(t, ch.Confirm(false))
	return ch
}

func publishAMQP(t testing.TB, ch *amqp.Channel, key string, m amqp.Publishing) {
	t.Helper()
	confirm, err := ch.PublishWithDeferredConfirm("amq.topic", key, false, false, m)
	must(t, err)
	equal(t, "the confirm", confirm.Wait(), true)
}

// tap returns the messages of a new queue that is bound with a key.
func tap(t testing.TB, ch *amqp.Channel, key string) <-chan amqp.Delivery {
	t.Helper()
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	must(t, err, ch.QueueBind(q.Name, key, "amq.topic", false, nil))
	messages, err := ch.Consume(q.Name, "", true, false, false, false, nil)
	must(t, err)
	return messages
}
