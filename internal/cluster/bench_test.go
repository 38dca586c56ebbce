package cluster

import (
	"log/slog"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine"
)

// A sink is a Handler that signals when it has received all bytes.
type sink struct {
	recorder
	rest int // number of bytes still expected
	all  chan struct{}
}

func (s *sink) Received(_ ID, _ Kind, body []byte, _ *amqp.Buffer) {
	s.rest -= len(body)
	if s.rest == 0 {
		close(s.all)
	}
}

// BenchmarkLink sends frames of 64 KiB, as busy queues do.
func BenchmarkLink(b *testing.B) {
	secured, err := SecretTLS()
	if err != nil {
		b.Fatal(err)
	}
	b.Run("plain", func(b *testing.B) { benchmarkLink(b, Keys{Secret: secret}) })
	b.Run("TLS", func(b *testing.B) { benchmarkLink(b, Keys{Secret: secret, TLS: secured}) })
}

func benchmarkLink(b *testing.B, keys Keys) {
	const size = 64 << 10
	s := &sink{recorder: *newRecorder(), rest: b.N * size, all: make(chan struct{})}
	var ends []*Net
	for id := range 2 {
		n, err := Listen(Options{Machine: machine.OS, Self: Identity{Node: ID{byte(id + 1)}, process: NewID()},
			Keys:   keys,
			Listen: "127.0.0.1:0", Handler: s, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			b.Fatal(err)
		}
		defer n.Close()
		ends = append(ends, n)
	}
	ends[0].Link(ID{2}, ends[1].Addr().String())
	for range ends {
		<-s.events // linked
	}
	parts := [][]byte{make([]byte, 100), make([]byte, size-100)}
	b.SetBytes(size)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		for ends[0].Send(ID{2}, Mirror, amqp.NodeFrame{Parts: parts}) == ErrBehind {
			<-ends[0].Room(ID{2}, Mirror)
		}
	}
	<-s.all
}
