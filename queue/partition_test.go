package queue

import (
	"strconv"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// The indexes are golden: stored messages are in the partitions that earlier versions have chosen.
func TestPartitionOf(t *testing.T) {
	byHeader := Grouping{Header: "order", InFlight: 1}
	const anywhere = -1
	for _, tt := range []struct {
		name     string
		grouping Grouping
		headers  []any
		want     int
	}{
		{"no headers", byHeader, nil, anywhere},
		{"a key without grouping", Grouping{}, []any{"order", "a"}, anywhere},
		{"a key", byHeader, []any{"order", "a"}, 57},
		{"a number as the key", byHeader, []any{"order", int32(7)}, 1},
		{"the same number as text", byHeader, []any{"order", "7"}, 1},
		{"the routing key", Grouping{RoutingKey: true, InFlight: 1}, nil, 46},
		{"an id", byHeader, []any{amqp.DeduplicationHeader, "x"}, 58},
		{"a key and an id", byHeader, []any{"order", "a", amqp.DeduplicationHeader, "x"}, 57},
		{"a producer", byHeader, []any{amqp.ProducerHeader, "p", amqp.SequenceHeader, int64(1)}, 12},
		{"its next message", byHeader, []any{amqp.ProducerHeader, "p", amqp.SequenceHeader, int64(2)}, 12},
	} {
		var p amqp.Properties
		for i := 0; i < len(tt.headers); i += 2 {
			p.Flags = amqp.FlagHeaders
			p.Headers = append(p.Headers, amqp.Field{Name: tt.headers[i].(string), Value: tt.headers[i+1]})
		}
		m := amqp.Compose("", "key", &p, nil)
		got, ok := PartitionOf(m, &tt.grouping, 64)
		if !ok {
			got = anywhere
		}
		if got != tt.want {
			t.Errorf("%s: partition %d, want %d", tt.name, got, tt.want)
		}
		if allocs := testing.AllocsPerRun(10, func() { PartitionOf(m, &tt.grouping, 64) }); allocs > 0 {
			t.Errorf("%s: %v allocations", tt.name, allocs)
		}
		m.Release(1)
	}
}

func TestKeysAreSpreadOverPartitions(t *testing.T) {
	var counts [6]int
	for key := range 6000 {
		m := amqp.Compose("", strconv.Itoa(key), new(amqp.Properties), nil)
		index, _ := PartitionOf(m, &Grouping{RoutingKey: true, InFlight: 1}, len(counts))
		counts[index]++
		m.Release(1)
	}
	for _, n := range counts {
		if n < 900 || n > 1100 {
			t.Fatalf("the partitions have %v keys", counts)
		}
	}
}
