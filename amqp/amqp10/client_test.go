package amqp10

import (
	"io"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
)

// A fakeBroker is the socket of an amqp091-go client, which has no other way to its parser.
type fakeBroker struct {
	*io.PipeReader
	answers chan []byte
}

// Write answers the methods of the handshake. The client writes each of them at once.
func (b fakeBroker) Write(frame []byte) (int, error) {
	var answer amqp.Method = &amqp.ConnectionStart{VersionMinor: 9, Mechanisms: "PLAIN", Locales: "en_US"}
	var ch amqp.ChannelID
	if string(frame) != amqp.ProtocolHeader {
		switch m, _ := amqp.ParseMethod(frame[amqp.FrameOverhead-1 : len(frame)-1]); m.(type) {
		case *amqp.ConnectionStartOk:
			answer = &amqp.ConnectionTune{FrameMax: 131072}
		case *amqp.ConnectionOpen:
			answer = &amqp.ConnectionOpenOk{}
		case *amqp.ChannelOpen:
			answer, ch = &amqp.ChannelOpenOk{}, 1
		default:
			return len(frame), nil
		}
	}
	b.answers <- amqp.AppendMethod(nil, ch, answer)
	return len(frame), nil
}

// newClient returns a function that reports whether amqp091-go reads a message. After false the client is closed.
func newClient(t testing.TB) (reads func(*amqp.Message) bool) {
	r, w := io.Pipe()
	b, done := fakeBroker{r, make(chan []byte, 1)}, t.Context().Done()
	go func() { // ends with the test
		for {
			select {
			case answer := <-b.answers:
				w.Write(answer)
			case <-done:
				w.Close()
				return
			}
		}
	}()
	conn, err := client.Open(b, client.Config{SASL: []client.Authentication{&client.PlainAuth{}}})
	if err != nil {
		t.Fatal(err)
	}
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	returns := ch.NotifyReturn(make(chan client.Return))
	return func(m *amqp.Message) bool {
		b.answers <- amqp.AppendContent(amqp.AppendReturn(nil, 1, amqp.NoRoute, "", m.Address), 1, m, 131072)
		got, ok := <-returns
		return ok && string(got.Body) == string(m.Body)
	}
}
