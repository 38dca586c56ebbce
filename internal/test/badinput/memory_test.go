package badinput

import (
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A client without a vhost takes no more memory than the budget for sockets before the login assumes.
func TestMemoryWithoutVHost(t *testing.T) {
	b, h := start(t, ""), hello{"nobody", "nobody", "client"}
	b.api("PUT", "users/nobody", `{"password": "nobody", "tags": ""}`)
	open := &amqp10.Open{ContainerID: "c", MaxFrameSize: 512, Properties: amqp10.Map{
		{Key: amqp10.Symbol("a"), Value: make([]any, 20_000)},
		{Key: amqp10.Symbol("b"), Value: amqp10.Raw("\xf0\x00\x00\x00\x05\x00\x00\x4e\x20\x45")}, // 20,000 lists
	}}
	tuned := strings.TrimSuffix(h.amqp091(), methods(0, &amqp.ConnectionOpen{VirtualHost: "/"}))
	declare := &amqp.QueueDeclare{Arguments: amqp.Table{{Name: "a", Value: make(amqp.Array, 20_000)}}}
	allocated := func() int {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.TotalAlloc)
	}
	for name, input := range map[string]string{
		"AMQP 1.0": h.sasl() + performatives(open), "AMQP 0-9-1": tuned + methods(0, declare),
	} {
		const clients, inputWeight, buffers = 20, 16, 256 << 10
		before := allocated()
		for range clients {
			c := b.send("", input)
			c.CloseWrite()
			b.awaitClose(c)
		}
		if each := (allocated() - before) / clients; each > inputWeight*len(input)+buffers {
			t.Errorf("%s: a client with %d bytes of input takes %d bytes", name, len(input), each)
		}
	}
}

func TestUnreadAnswersBeforeLogin(t *testing.T) {
	b := start(t, "kafka.tcp_listen_options.sndbuf = 4096")
	b.send("kafka.", strings.Repeat(hello{}.requests(&kmsg.ApiVersionsRequest{}), 4000))
	wait.Until(t, "the close", func() bool { return strings.Contains(b.logged(), "does not read its answers") })
}
