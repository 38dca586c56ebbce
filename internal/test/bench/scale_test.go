package main

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/program"
)

// tiny are the options with which a case takes only a moment.
var tiny = options{time: 20 * time.Millisecond, connections: 1, queues: 10, backlog: 300, large: 300_000}

// singleWarren returns a Warren with a free port, which is not running yet.
func singleWarren(t *testing.T) *broker {
	bin := program.Warren.Plain().Path(t)
	b, err := newWarren(t.Context(), warrenName, filepath.Join(t.TempDir(), "warren"), 0, bin)
	if err != nil {
		t.Fatal(err)
	}
	b.addr = freeport.Addr()
	t.Cleanup(b.stopAll)
	return b
}

func freeAddrs(n int) (addrs []string) {
	for range n {
		addrs = append(addrs, freeport.Addr())
	}
	return addrs
}

// TestScaleCases runs the cases of scale that need only one node and one port, and checks that each row has a figure.
func TestScaleCases(t *testing.T) {
	b := singleWarren(t)
	tab := &table{brokers: []*broker{b}}
	all := scaleCases
	if needs.MQTT.Present() {
		all = slices.Concat(scaleCases, mqttCases)
	}
	for _, c := range all {
		if c.cluster || c.setup.http {
			continue
		}
		if err := turn(t.Context(), tab, 0, c, b, tiny); err != nil || tab.faults != nil {
			t.Fatal(err, tab.faults)
		}
		for i, r := range c.rows {
			if len(tab.figures[cell{c.name, i, warrenName}]) == 0 {
				t.Errorf("%s: no figure", r.title(c.name))
			}
		}
	}
}

// TestOneChannel checks a load whose consumers have more queues than a connection may have channels.
func TestOneChannel(t *testing.T) {
	b := singleWarren(t)
	if err := b.ready(t.Context(), true, setup{}); err != nil {
		t.Fatal(err)
	}
	res, err := measure(t.Context(), b, tiny, perf.Config{
		Producers: 2, Consumers: 2, Queues: 4200, OneChannel: true, BodySize: 16, Messages: 8400, AckEvery: 64,
	})
	if err != nil || res.Arrived != 8400 {
		t.Errorf("%v\n%s", err, &res)
	}
}

// TestMirroredYardsticks checks that a load arrives through the floor and through JetStream. The load is larger than
// the windows, and than a batch of the floor.
func TestMirroredYardsticks(t *testing.T) {
	nats, _ := filepath.Glob("../../../.cache/nats-*/nats-server")
	for name, prepare := range map[string]func(t *testing.T) (*broker, error){
		floorName: func(t *testing.T) (*broker, error) { return newFloor(t.TempDir(), freeAddrs(clusterNodes)) },
		jetStreamName: func(t *testing.T) (*broker, error) {
			if nats == nil {
				t.Skip("needs nats-server: make bench builds it")
			}
			return newJetStream(slices.Max(nats), t.TempDir(), freeAddrs(2*clusterNodes))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := prepare(t)
			if err != nil {
				t.Fatal(err)
			}
			defer b.stop()
			if err := b.ready(t.Context(), true, setup{}); err != nil {
				t.Fatal(err)
			}
			cfg := flow
			cfg.Messages = 9000
			res, err := measure(t.Context(), b, tiny, cfg)
			if err != nil || res.Arrived != cfg.Messages || res.BusiestCPU <= 0 || res.BusiestCPU >= res.BrokerCPU {
				t.Errorf("%v, the busiest process has %v of %v\n%s", err, res.BusiestCPU, res.BrokerCPU, &res)
			}
		})
	}
}
