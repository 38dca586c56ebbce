package amqp091

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// Sections of a client's own could show readers of AMQP 1.0 a user-id that the broker has not checked.
func TestClientsCannotPublishSections(t *testing.T) {
	h := start(t, nil)
	ch := h.channel()
	q := declare(t, ch, "q", nil)
	header := amqp.AppendHeader(nil, &amqp.Properties{Flags: amqp.FlagSections, Sections: "\x00\x53\x73\x45"}, 4)
	for name, mode := range map[string]amqp.Method{
		"plain": &amqp.BasicQos{}, "confirms": &amqp.ConfirmSelect{}, "transaction": &amqp.TxSelect{},
	} {
		r := h.raw()
		r.open(1)
		r.send(1, mode)
		r.publish(1, "", q, false, "good") // the next message may take a quicker path
		r.send(1, &amqp.BasicPublish{RoutingKey: q})
		r.out = amqp.AppendFrame(r.out, amqp.FrameHeader, 1, header)
		r.out = amqp.AppendFrame(r.out, amqp.FrameBody, 1, []byte("evil"))
		r.send(1, &amqp.ChannelClose{})
		r.flush()
		var closed *amqp.ConnectionClose
		for closed == nil {
			m := r.parse(r.frame())
			if _, ok := m.(*amqp.ChannelCloseOk); ok {
				t.Fatalf("%s: the message is accepted", name)
			}
			closed, _ = m.(*amqp.ConnectionClose)
		}
		if amqp.Code(closed.ReplyCode) != amqp.SyntaxError {
			t.Errorf("%s: closed with %+v", name, closed)
		}
		for body := take(t, ch, q); body != ""; body = take(t, ch, q) {
			if body != "good" {
				t.Errorf("%s: the queue has %q", name, body)
			}
		}
	}
}
