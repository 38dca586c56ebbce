// Package sessionclient gives the tests of the operators' tools a client of AMQP 1.0 to look at. The tests of the
// management API, the metrics and mqctl share the client, so that they expect the same figures.
package sessionclient

import (
	"net"
	"testing"

	amqp "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// Fill connects as guest with the container id "billing", until the test ends. The connection has one session:
//
//	handle 0   "sender"      has sent five messages to the new queue q, with the subject "invoice"
//	handle 1   "anonymous"   a sender without an address
//	handle 2   "receiver"    of q, with a selector. It holds three messages, and has no credit left
//	handle 3                 is refused
func Fill(t *testing.T, addr string) *amqp.Conn {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	nc, err := bubble.Dial(t, addr)
	must(err)
	host, _, _ := net.SplitHostPort(addr)
	c, err := amqp.NewConn(ctx, nc, &amqp.ConnOptions{
		ContainerID: "billing", HostName: host, SASLType: amqp.SASLTypePlain("guest", "guest"),
	})
	must(err)
	t.Cleanup(func() { c.Close() })
	s, err := c.NewSession(ctx, nil)
	must(err)
	sender, err := s.NewSender(ctx, "/queue/q", &amqp.SenderOptions{Name: "sender"})
	must(err)
	_, err = s.NewSender(ctx, "", &amqp.SenderOptions{Name: "anonymous"})
	must(err)
	for range 5 {
		m := amqp.NewMessage([]byte("text"))
		m.Properties = &amqp.MessageProperties{Subject: new("invoice"), To: new("/queues/q"), MessageID: amqp.UUID{1}}
		m.Footer = amqp.Annotations{"sum": []byte{0xff}}
		must(sender.Send(ctx, m, nil))
	}
	receiver, err := s.NewReceiver(ctx, "/queues/q", &amqp.ReceiverOptions{
		Name: "receiver", Credit: -1,
		Filters: []amqp.LinkFilter{amqp.NewLinkFilter("sql-filter", 0x120, "p.subject = 'invoice'")},
	})
	must(err)
	must(receiver.IssueCredit(3))
	for range 3 {
		_, err := receiver.Receive(ctx, nil)
		must(err)
	}
	if _, err := s.NewSender(ctx, "/queues/missing", nil); err == nil {
		t.Fatal("a link to a missing queue is attached")
	}
	return c
}
