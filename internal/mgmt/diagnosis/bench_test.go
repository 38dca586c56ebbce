package diagnosis

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// BenchmarkPass measures a pass over 10,000 idle queues of a single node.
func BenchmarkPass(b *testing.B) {
	cfg := config.Default()
	users := auth.New(cfg)
	defer users.Close()
	br := broker.New(broker.Options{Users: users, Log: slog.New(slog.DiscardHandler)})
	defer br.Stop()
	v, err := br.AddVHost("/")
	for i := 0; i < 10_000 && err == nil; i++ {
		_, _, err = v.DeclareQueue(broker.QueueSpec{Name: fmt.Sprint("queue-", i)}, nil, nil)
	}
	if err != nil {
		b.Fatal(err)
	}
	c := New(Options{
		Broker:       br,
		Settings:     func() *config.Config { return cfg },
		Cluster:      func() rest.Cluster { return nil },
		HasQuorum:    func() bool { return true },
		Draining:     func() bool { return false },
		Links:        func() []link.Status { return nil },
		Certificates: func() map[string][]*x509.Certificate { return nil },
	})
	b.ReportAllocs()
	for b.Loop() {
		c.examine()
	}
}
