package amqp1_test

import (
	"io"
	"net"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/warrentest"
)

// unlogged keeps a broker's log out of a fuzz test, which forbids it.
type unlogged struct{ *testing.F }

func (unlogged) Logf(string, ...any) {}

// Whatever a client sends in its session, the broker does not panic, and ends the connection when the client does.
func FuzzSession(f *testing.F) {
	one := func(c amqp10.Composite, payload ...byte) []byte { return frame(0, amqp10.Encode(c), payload) }
	attach := func(handle uint32, a amqp10.Attach) []byte {
		a.Handle = handle
		return one(&a)
	}
	transfer := func(handle, id uint32, state amqp10.Raw, message []byte) []byte {
		return one(&amqp10.Transfer{Handle: handle, DeliveryID: amqp10.Some(id), State: state}, message...)
	}
	credit := one(&amqp10.Flow{
		IncomingWindow: 2, Handle: amqp10.Some[uint32](1), LinkCredit: amqp10.Some[uint32](5), Drain: true,
	})
	settle := func(state amqp10.Composite) []byte {
		return one(&amqp10.Disposition{Role: true, Last: amqp10.Some[uint32](3), State: amqp10.Encode(state)})
	}
	id := []byte{0, 0, 0, 0, 0, 0, 0, 1}
	filled := slices.Concat(attach(0, to("q")), transfer(0, 0, nil, text("m", property(amqp10.GroupID, "g"))))
	note := amqp10.Append(nil, object(amqp10.Symbol("x-note"), "n"))
	for _, frames := range [][][]byte{
		{filled, attach(1, from(amqp10.Source{Address: "q"})), credit,
			settle(&amqp10.Modified{MessageAnnotations: note}), one(&amqp10.Detach{Handle: 1}),
			one(&amqp10.End{}), one(&amqp10.Close{})},
		{filled, attach(1, from(amqp10.Source{Address: "q", DistributionMode: "copy"})), credit},
		{attach(1, subscription("s", "t.#", "a = 1", false, "shared")), credit, attach(0, to("")),
			transfer(0, 0, nil, text("m", property(amqp10.To, "/topic/t")))},
		{attach(0, to("/management")), attach(1, from(amqp10.Source{Address: "/management"})), credit,
			transfer(0, 0, nil, slices.Concat(section(properties, []any{"", nil, "/queues/d", "PUT"}),
				section(value, object("exclusive", true, "arguments", object("x-max-length", int32(1))))))},
		{filled, attach(1, from(amqp10.Source{Address: "q"})), credit,
			attach(2, amqp10.Attach{Target: amqp10.Encode(&amqp10.Coordinator{})}),
			transfer(2, 1, nil, section(value, &amqp10.Declare{})),
			transfer(0, 2, amqp10.Encode(&amqp10.TransactionalState{TxnID: id}), text("in")),
			settle(&amqp10.TransactionalState{TxnID: id, Outcome: amqp10.Encode(&amqp10.Accepted{})}),
			transfer(2, 3, nil, section(value, &amqp10.Discharge{TxnID: id}))},
		{attach(1, from(amqp10.Source{Dynamic: true})), attach(0, to("q")),
			one(&amqp10.Transfer{DeliveryID: amqp10.Some[uint32](0), More: true}, 0, 0x53),
			one(&amqp10.Transfer{}, 0x77, 0x40)},
	} {
		f.Add(slices.Concat(frames...))
	}
	n := warrentest.Start(unlogged{f}).Node(0)
	f.Fuzz(func(t *testing.T, frames []byte) {
		p := connect(t, n)
		p.nc.Write(frames) // an error means that the broker has disconnected
		p.nc.(*net.TCPConn).CloseWrite()
		_, err := io.Copy(io.Discard, p.in)
		if err, ok := err.(net.Error); ok && err.Timeout() {
			t.Error("the broker keeps a connection whose client is gone")
		}
	})
}
