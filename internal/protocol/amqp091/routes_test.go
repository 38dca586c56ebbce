package amqp091

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/mirror"
)

// A leased is a cluster whose node can lose its lease. Propose stands for the changes that the node receives later.
type leased struct {
	single
	lost atomic.Bool
}

func (l *leased) Ready() error {
	if l.lost.Load() {
		return errors.New("no quorum")
	}
	return nil
}

// cutOff returns a host that has the stream "s" and no lease, and a client with channel 1 that has sent mode.
func cutOff(t *testing.T, mode, answer amqp.Method) (*host, *leased, *raw) {
	l := new(leased)
	l.table.Boot(mirror.Member{Node: 1, Boot: 1}, mirror.Disk, mirror.BootInfo{Clean: true})
	h := startWithoutPort(t, func(o *options) {
		l.b = broker.New(broker.Options{Users: o.Users, Log: slog.New(slog.DiscardHandler), Cluster: l})
		_, err := l.b.AddVHost("/")
		must(t, err)
		o.Broker = l.b
		t.Cleanup(l.b.Stop)
	})
	r := h.pipe(0)
	r.open(1)
	stream := amqp.Table{{Name: "x-queue-type", Value: "stream"}}
	r.call(1, &amqp.QueueDeclare{Queue: "s", Durable: true, Arguments: stream}, &amqp.QueueDeclareOk{})
	r.call(1, mode, answer)
	l.lost.Store(true)
	return h, l, r
}

// Publishes wait for the lease, and then reach a queue that the node has only just learned of.
func TestPublishWaitsForRoutes(t *testing.T) {
	for name, tt := range map[string]struct {
		mode, modeOk, then, want amqp.Method
		outage                   time.Duration
	}{
		"confirm": {&amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{}, nil, &amqp.BasicAck{}, 5 * time.Second},
		"tx":      {&amqp.TxSelect{}, &amqp.TxSelectOk{}, &amqp.TxCommit{}, &amqp.TxCommitOk{}, 5 * time.Second},
		"plain":   {&amqp.BasicQos{}, &amqp.BasicQosOk{}, &amqp.BasicQos{}, &amqp.BasicQosOk{}, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, l, r := cutOff(t, tt.mode, tt.modeOk)
			r.publish(1, "", "new", true, "first")
			r.publish(1, "", "new", false, "second")
			if tt.then != nil {
				r.send(1, tt.then)
			}
			r.flush()
			time.Sleep(tt.outage)
			r.out = amqp.AppendHeartbeat(r.out)
			r.flush() // the connection is still read

			time.Sleep(time.Millisecond) // so that the node notices the lease only after the declaration
			l.lost.Store(false)
			v, err := l.b.VHost("/")
			must(t, err)
			q, _, err := v.DeclareQueue(broker.QueueSpec{Name: "new"}, nil, nil)
			must(t, err)
			if m := r.parse(r.frame()); m.ID() != tt.want.ID() {
				t.Errorf("%s: the answer is %v", name, m.ID())
			}
			time.Sleep(time.Second)
			if st, _ := q.Stats(); st.Ready != 2 || h.env.HeldBytes() != 0 {
				t.Errorf("%s: %d messages in the queue, %d bytes held", name, st.Ready, h.env.HeldBytes())
			}
		})
	}
}

// After some seconds without a lease publishes are refused, and not returned. Those to a stream keep waiting.
func TestPublishWithoutRoutesIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, r := cutOff(t, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
		r.open(2)
		r.call(2, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
		r.open(3)
		r.call(3, &amqp.TxSelect{}, &amqp.TxSelectOk{})
		r.publish(2, "", "s", true, "m")
		r.publish(1, "unknown", "", true, "m")
		r.flush()
		if f := r.frame(); f.Channel != 1 || r.parse(f).ID() != amqp.IDBasicNack {
			t.Errorf("confirm mode: %v on channel %d", r.parse(f).ID(), f.Channel)
		}
		r.publish(3, "", "unknown", true, "m")
		r.flush()
		if m, ok := r.parse(r.frame()).(*amqp.ChannelClose); !ok || m.ReplyCode != uint16(amqp.ResourceError) {
			t.Errorf("transaction: %+v", m)
		}
	})
}

// A node without a lease commits no message, even one that it has found unroutable before.
func TestCommitWithoutRoutesIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, l, r := cutOff(t, &amqp.TxSelect{}, &amqp.TxSelectOk{})
		l.lost.Store(false)
		r.publish(1, "", "unknown", true, "m")
		r.call(1, &amqp.BasicQos{}, &amqp.BasicQosOk{})
		l.lost.Store(true)
		r.send(1, &amqp.TxCommit{})
		r.flush()
		if m, ok := r.parse(r.frame()).(*amqp.ChannelClose); !ok || m.ReplyCode != uint16(amqp.ResourceError) {
			t.Errorf("the answer is %+v", m)
		}
	})
}

// The other nodes may have the queue, so a node without a lease must not say that it is missing.
func TestNotFoundWithoutRoutesClosesConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, l, r := cutOff(t, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
		time.AfterFunc(time.Second, func() { l.lost.Store(false) }) // the lookup is outdated by then
		r.send(1, &amqp.BasicConsume{Queue: "unknown"})
		r.flush()
		if m, ok := r.parse(r.frame()).(*amqp.ConnectionClose); !ok || m.ReplyCode != uint16(amqp.ConnectionForced) {
			t.Errorf("the answer is %+v", m)
		}
	})
}
