package broker

import (
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/broker/pools"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/test/long"
)

func heapInUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func definitionsUsed(b *Broker) int64 { return b.Budgets()[0].Used }

// The charge for each kind of definition covers its memory, and ends with the definition.
func TestFootprint(t *testing.T) {
	long.SkipIfShort(t)
	queue := func(args ...amqp.Field) func(*VHost, string) error {
		return func(v *VHost, name string) error {
			_, _, err := v.DeclareQueue(QueueSpec{Name: name, Args: args}, nil, nil)
			return err
		}
	}
	deleteQueue := func(v *VHost, name string) error {
		q, _ := v.Queue(name, nil)
		_, err := v.DeleteQueue(q, false, false, nil)
		return err
	}
	binding := func(source, key string, args ...amqp.Field) [2]func(*VHost, string) error {
		of := func(name string) exchange.Binding {
			return exchange.Binding{Source: source, Destination: "q", Key: name + key, Args: args}
		}
		return [2]func(*VHost, string) error{
			func(v *VHost, name string) error { return v.Bind(of(name), nil) },
			func(v *VHost, name string) error { return v.Unbind(of(name), nil) },
		}
	}
	var headers amqp.Table
	for i := range 50 {
		headers = append(headers, amqp.Field{Name: strconv.Itoa(i), Value: true})
	}
	for name, change := range map[string][2]func(v *VHost, name string) error{
		"queue": {queue(), deleteQueue},
		"exchange": {
			func(v *VHost, name string) error {
				return v.DeclareExchange(exchange.Spec{Name: name, Type: "topic"}, nil, func() error { return nil })
			},
			func(v *VHost, name string) error { return v.DeleteExchange(name, false, nil) },
		},
		"direct binding":  binding("amq.direct", ""),
		"topic binding":   binding("amq.topic", strings.Repeat(".a", 50)),
		"headers binding": binding("amq.headers", "", headers...),
		"selector": binding("amq.direct", "",
			amqp.Field{Name: "x-selector", Value: strings.Repeat("a=1 OR ", 100) + "b"}),
		"policy": {
			func(v *VHost, name string) error {
				p := policy.Policy{Name: name, Pattern: "^" + name, Definition: map[string]any{"max-length": int64(1)}}
				return v.SetPolicy(p, false)
			},
			func(v *VHost, name string) error {
				_, err := v.DeletePolicy(name, false)
				return err
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			const n = 300
			v := newTestVHost()
			declare(t, v, "q")
			charged, heap := definitionsUsed(v.broker), heapInUse()
			for i := range n {
				must(t, change[0](v, fmt.Sprint("n", i)))
			}
			each, real := (definitionsUsed(v.broker)-charged)/n, (heapInUse()-heap)/n
			t.Logf("%d bytes are charged, %d are used", each, real)
			if each < real {
				t.Error("the charge is too low")
			}
			for i := range n {
				must(t, change[1](v, fmt.Sprint("n", i)))
			}
			if left := definitionsUsed(v.broker) - charged; left != 0 {
				t.Errorf("%d bytes are still charged", left)
			}
		})
	}
}

// fillWithQueues declares queues until the budget refuses one, and returns their number.
func fillWithQueues(t *testing.T, v *VHost) (n int) {
	args := amqp.Table{{Name: "padding", Value: strings.Repeat("a", 100<<10)}}
	for ; n < 1000; n++ {
		if _, _, err := v.DeclareQueue(QueueSpec{Name: amqp.GeneratedName(""), Args: args}, nil, nil); err != nil {
			break
		}
	}
	return n
}

func TestVHostsShareTheDefinitionsBudget(t *testing.T) {
	first := newTestVHost()
	b := first.broker
	second, err := b.AddVHost("second")
	must(t, err)
	b.Pools.SetShares(pools.Shares{Definitions: 1.0 / (1 << 15)})
	b.Alarms.SetMemoryLimit(alarm.Limit{Absolute: 1 << 40}) // the budget has 32 MiB
	b.Alarms.SetDisk(true)
	for _, step := range []struct {
		what string
		v    *VHost
		want int
	}{{"during an alarm", first, 19}, {"after it", first, 219}, {"in a second vhost", second, 59}} {
		if got := fillWithQueues(t, step.v); got < step.want-1 || got > step.want+1 {
			t.Errorf("%s: %d queues, want %d", step.what, got, step.want)
		}
		b.Alarms.SetDisk(false)
	}
	before := definitionsUsed(b)
	_, err = b.DeleteVHost("/")
	must(t, err)
	if after := definitionsUsed(b); after > before/4 {
		t.Errorf("%d of %d bytes are still charged after the deletion of the large vhost", after, before)
	}
}

// An operator who blocks publishers by a watermark of 0 must not lock out the consumers.
func TestTinyWatermarkLeavesTheBudgets(t *testing.T) {
	b := newTestVHost().broker
	for _, step := range [][2]int64{{1, 64 << 20}, {1 << 40, 1 << 40}, {0, 1 << 40}} {
		b.Alarms.SetMemoryLimit(alarm.Limit{Absolute: step[0]})
		if got := b.Pools.Watermark(); got != step[1] {
			t.Errorf("with a watermark of %d the budgets follow %d, want %d", step[0], got, step[1])
		}
	}
}

// The changes of a batch count before they are in the table.
func TestBatchStaysWithinTheDefinitionsBudget(t *testing.T) {
	v := newTestVHost()
	v.broker.Pools.SetShares(pools.Shares{Definitions: 1.0 / (1 << 20)})
	v.broker.Alarms.SetMemoryLimit(alarm.Limit{Absolute: 1 << 40}) // the budget has 1 MiB
	var batch Batch
	n := 0
	for n < 2000 && batch.DeclareQueue(root(v), QueueSpec{Name: strconv.Itoa(n)}) {
		n++
	}
	if n == 0 || n*queueOverhead > 1<<20 {
		t.Errorf("a batch has taken %d queues", n)
	}
}

// A vhost whose messages have overrun its share must still be able to declare the queues of its consumers.
func TestDefinitionsKeepRoomBesideMessages(t *testing.T) {
	v := newTestVHost()
	v.broker.Pools.SetShares(pools.Shares{Definitions: 0.2, Messages: 0.3})
	v.broker.Alarms.SetMemoryLimit(alarm.Limit{Absolute: 1 << 40})
	v.Links.Account.Add(1 << 40)
	must(t, v.roomFor(1<<30, "queue"))
	if err := v.roomFor(1<<35, "queue"); err == nil || !strings.Contains(err.Error(), "vm_memory_high_watermark") {
		t.Errorf("beyond that room the error is %v", err)
	}
}
