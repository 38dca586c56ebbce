package record

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "record")
	g.Constants("flags", flagLegacyAnnotations, FlagDelivered, FlagCommitFirst, flagAnnotations)
	for _, trace := range []string{"", "trace"} {
		m := amqp.Compose("exchange", "key", &amqp.Properties{Flags: amqp.FlagPriority, Priority: 3}, []byte("body"))
		defer m.Release(1)
		m.SetTrace(trace)
		r := Of(m, 1, 2)
		g.Text("message", r.Seq, r.Expires, r.Priority, r.Flags, fmt.Sprintf("%x %x %x", r.Address, r.Props, r.Body))
		r.Memory = amqp.NewBuffer(1)
		got, err := Restore(&r)
		g.NoError(err)
		g.Equal("message", []any{got.Address, got.Header, got.Body, got.Trace()},
			[]any{m.Address, m.Header, m.Body, trace})
		got.Release(1)
	}
}
