package greedy

import (
	"bytes"
	"compress/zlib"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
)

func signedFrame(r rmq.Command) []byte { return r.Signed("tenant", "tenant").Frame() }

// callRocketMQ makes one request on a connection of its own.
func (t *tenant) callRocketMQ(r rmq.Command) {
	if s := t.dial(t.rocketmq); !s.failed {
		defer s.Close()
		rmq.New(s.Conn).Call(r.Signed("tenant", "tenant"))
	}
}

// floodRocketMQ has n connections send requests as fast as the node takes them. next gets a new number each time.
func (t *tenant) floodRocketMQ(n int, reads bool, next func(int64) rmq.Command) {
	var count atomic.Int64
	t.crowd(n, func() bool {
		s := t.dial(t.rocketmq)
		if reads {
			s.discard()
		} else {
			s.deaf()
		}
		for s.flush() {
			for range 16 {
				s.out = append(s.out, signedFrame(next(count.Add(1)))...)
			}
		}
		return false
	})
}

var rocketMQCases = []greedyCase{
	{"frames of RocketMQ", "", func(t *tenant) {
		first, large := signedFrame(rmq.Route("t")), signedFrame(rmq.Send("t", 0, strings.Repeat("m", 15<<20), nil))
		t.crowd(100, func() bool {
			s := t.dial(t.rocketmq)
			for _, frame := range [][]byte{first, large[:len(large)-1]} {
				s.write(frame)
			}
			s.read(1 << 10) // waits until the socket is closed
			return false
		})
	}},
	{"topics of RocketMQ", "", func(t *tenant) {
		t.floodRocketMQ(4, true, func(i int64) rmq.Command { return rmq.Send(fmt.Sprint("t", i), 0, "m", nil) })
	}},
	{"requests that wait", "", func(t *tenant) {
		t.callRocketMQ(rmq.CreateTopic("t", 1))
		t.floodRocketMQ(50, true, func(i int64) rmq.Command { return rmq.Commit("g", "t", 0, i) })
	}},
	{"pulls", "", func(t *tenant) {
		t.callRocketMQ(rmq.CreateTopic("t", 1))
		t.floodRocketMQ(4, true, func(i int64) rmq.Command {
			return rmq.Pull(fmt.Sprint("g", i), "t", 0, 0, time.Minute)
		})
	}},
	{"messages in memory", "", func(t *tenant) {
		t.callRocketMQ(rmq.Send("t", 0, strings.Repeat("m", 1<<20), nil))
		t.floodRocketMQ(100, false, func(int64) rmq.Command { return rmq.Pull("g", "t", 0, 0, 0) })
	}},
	{"filters of pulls", "", func(t *tenant) {
		for range 100 {
			t.callRocketMQ(rmq.Send("t", 0, "m", rmq.Fields{"a": strings.Repeat("a", 10_000)}))
		}
		pull := rmq.Pull("g", "t", 0, 0, 0).With("expressionType", "SQL92")
		t.floodRocketMQ(8, true, func(i int64) rmq.Command {
			return pull.With("subscription", fmt.Sprintf("a LIKE '%%a_b%d%%'", i))
		})
	}},
	{"state of groups", "", func(t *tenant) {
		t.callRocketMQ(rmq.CreateTopic("t", 1))
		t.floodRocketMQ(8, true, func(i int64) rmq.Command {
			group := fmt.Sprint("g", i)
			return []rmq.Command{rmq.Join("c", group), rmq.Commit(group, "t", 0, 0), rmq.Lock("c", group, "t", 0)}[i%3]
		})
	}},
	{"compressed bodies", "", func(t *tenant) {
		var packed bytes.Buffer
		w := zlib.NewWriter(&packed)
		w.Write(make([]byte, 5<<20)) // too large, so that the disk does not fill
		w.Close()
		send := rmq.Send("t", 0, packed.String(), nil).With("f", 1)
		t.floodRocketMQ(30, true, func(int64) rmq.Command { return send })
	}},
}
