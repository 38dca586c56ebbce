package state

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/system"
)

// A qos2Rig is a RelayRig with the engine for QoS 2. The name of a connection begins with the letter of
// its session.
type qos2Rig struct {
	queuetest.NopOwner
	system.TransactionOwner // for the methods that are not called
	queuetest.RelayRig
	limits      system.TransactionLimits
	connections map[string]*qos2Connection
	began       map[string]int64
	current     string
	deleted     atomic.Bool // the queues of all sessions
	cutOff      atomic.Bool
	durable     []store.Message // what a crash leaves of the log
}

func withQoS2Rig(t *testing.T, f func(r *qos2Rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &qos2Rig{connections: map[string]*qos2Connection{}, began: map[string]int64{}}
		r.limits.Memory = queuetest.SoleAccount(1 << 30)
		r.Start(t, r, newQoS2(r, &r.limits))
		defer func() {
			r.Remove()
			if used := r.limits.Memory.Used(); used != 0 {
				t.Errorf("%d bytes are still charged", used)
			}
		}()
		f(r)
	})
}

func (r *qos2Rig) HasQueue(string, uint64) bool { return !r.deleted.Load() }
func (r *qos2Rig) KnowsRoutes() bool            { return !r.cutOff.Load() }

func (r *qos2Rig) CheckQueue(string) *queue.Queue       { return nil }
func (r *qos2Rig) NoMemory(t system.Transaction, _ int) { r.Hear("no-memory:", t.ID) }

func (r *qos2Rig) Route(_ *amqp.Message, list []*queue.Queue) []*queue.Queue {
	return append(append(list, r.To), r.Others...)
}

func (r *qos2Rig) submit(m *amqp.Message, from queue.Publisher) {
	r.Queue.Submit([]queue.Event{queue.PublishNeeded(m, from, 1)})
	m.Release(1)
}

func publishQoS2(c *qos2Connection, id int, body string) *amqp.Message {
	m := amqp.Compose("", "to", &amqp.Properties{}, []byte(body))
	defer m.Release(1)
	m.SetAnnotations(amqp.Annotations{}.With(amqp.AnnotationMQTT, "topic"))
	return c.Publish(m, uint16(id))
}

// do carries out one word of a script. The packet id of a message is the number behind the first letter of its body.
func (r *qos2Rig) do(word string) {
	verb, arg, _ := strings.Cut(word, ":")
	c := r.connections[r.current]
	id, _ := strconv.Atoi(strings.TrimLeft(arg, "mn"))
	switch verb {
	case "on": // the following requests come from this connection
		if _, known := r.connections[arg]; !known {
			r.connections[arg], r.began[arg] = newQoS2Connection("ann", uint64(arg[0])), clock.Millis()
		}
		r.current = arg
	case "attach": // arg is the name of the session's queue
		r.submit(c.Attach(arg, r.began[r.current]), r.Answer(verb))
	case "pub":
		r.submit(publishQoS2(c, id, arg), r.Answer(arg))
	case "probe":
		m := amqp.Compose("", "to", &amqp.Properties{}, []byte(arg))
		r.submit(c.Probe(m, uint16(id)), r.Answer(verb))
		m.Release(1)
	case "rel":
		r.submit(c.Release(uint16(id)), r.Answer(verb))
	case "sync":
		r.Log.Mu.Lock()
		r.durable = slices.Clone(r.Log.Live)
		r.Log.Mu.Unlock()
		r.Log.Commit()
	case "crash": // unlike restart, it undoes the settlements since the last sync
		r.Queue.Follow(nil)
		r.Log.Live = slices.Clone(r.durable)
		r.Queue.Lead(queuetest.Recovering(r.Log))
	case "flush": // all stored messages reach the queue
		for range 3 {
			r.do("sync")
			r.do("sync-queue")
		}
	case "forget-keys": // as if the queue had taken many other messages
		m := amqp.Compose("", "to", &amqp.Properties{}, []byte("other"))
		dedup.Key{Kind: dedup.Transactional, Scope: dedup.RelayScope, Size: 1}.Put(m, nil)
		r.To.Submit([]queue.Event{queue.Publish(m, nil, 0)})
		m.Release(1)
	case "delete-sessions":
		r.deleted.Store(true)
	case "fill-memory":
		r.limits.Memory.Add(1 << 30)
	case "free-memory":
		r.limits.Memory.Add(-1 << 30)
	default:
		r.Do(word)
	}
	synctest.Wait()
}

// The scripts are as in TestTransactions. Each begins with the attached connection a1.
func TestQoS2(t *testing.T) {
	for name, script := range map[string]string{
		"a message is confirmed when it is durable, and routed without a release": `
			pub:m1 > | sync sync-queue get > +m1 | sync sync-queue get log > m1 log:1`,
		"an id is in use until its release": `
			pub:m1 pub:m1 flush pub:m1 flush get > +m1 +m1 +m1 m1 | rel:1 > | sync pub:m1 flush get > +rel +m1 m1`,
		"another message under an id in use is new": `
			pub:m1 flush crash pub:n1 sync crash pub:n1 flush probe:m1 get > +m1 +n1 +n1 -probe:too-many m1 n1`,
		"the release of an unknown id is answered at once": `rel:7 > -rel:unknown`,
		"sessions have ids of their own": `
			pub:m1 on:b1 attach:q sync pub:m1 flush get > +m1 +attach +m1 m1 m1`,
		"an id outlasts its message, a restart and the keys of the queue": `
			pub:m1 flush forget-keys crash wait:3600000 on:a2 attach:q sync > +m1 +attach |
			pub:m1 flush get > +m1 m1 other`,
		"a message implies its id until the session is stored": `
			pub:m1 sync > +m1 | crash pub:m1 flush get > +m1 m1`,
		"a release outlasts a crash, also while the message waits": `
			down:far pub:m1 flush rel:1 sync > +m1 +rel | crash pub:m1 flush crash flush get > +m1 m1 m1 |
			up wait:1000 flush get-other log > m1 m1 log:1`,
		"a repetition in the log does not pass for a message": `
			pub:m1 pub:m1 rel:1 sync sync crash flush get > +m1 +m1 +rel m1`,
		"a late publish of the previous connection is refused": `
			on:a2 attach:q sync pub:m1 sync rel:1 sync > +attach +m1 +rel |
			crash on:a1 pub:m1 on:a2 pub:m1 flush get > -m1 +m1 m1 m1`,
		"a late release of the previous connection is refused": `
			on:a2 attach:q sync pub:m1 sync on:a1 rel:1 on:a2 pub:m1 flush get > +attach +m1 -rel +m1 m1`,
		"an older connection cannot attach": `
			wait:1 on:a2 wait:1 on:a3 attach:q flush crash on:a2 attach:q pub:m1 > +attach -attach -m1`,
		"no message overtakes one that has failed": `
			pub:m1 pub:m2 fail-first sync pub:m3 > -m1 -m2 -m3 |
			on:a2 attach:q sync pub:m1 pub:m2 flush get > +attach +m1 +m2 m1 m2`,
		"not at the next leader either": `pub:m1 fail crash pub:m2 > -m1 -m2`,
		"a connection continues at the next leader": `
			pub:m1 flush pub:m2 sync crash pub:m3 flush crash pub:m4 flush get > +m1 +m2 +m3 +m4 m1 m2 m3 m4`,
		"a failed message that the disk has kept counts once": `
			pub:m1 fail-but-keep > -m1 | on:a2 attach:q sync pub:m1 sync restart flush get > +attach +m1 m1`,
		"a session record that fails is written again": `
			pub:m1 sync fail flush get > +m1 | wait:1000 flush get log > m1 log:1`,
		"a refusal is certain only for a new message": `
			pub:m1 probe:m1 probe:m2 > -probe -probe:too-many | sync probe:m1 > +m1 +probe`,
		"without memory only new messages are refused": `
			pub:m1 sync fill-memory pub:m1 pub:m2 > +m1 +m1 no-memory:q -m2:too-many |
			rel:1 flush free-memory pub:m2 flush get > +rel +m2 m1 m2`,
		"a session goes with its queue, after its messages": `
			down:far pub:m1 flush rel:1 sync pub:n1 flush > +m1 +rel +n1 |
			delete-sessions wait:30000 flush crash up wait:1000 flush get-other > m1 n1 |
			wait:30000 log pub:m1 > log:0 -m1`,
		"another queue with the number has none of the ids": `
			pub:m1 flush on:a2 attach:other sync crash pub:m1 flush get > +m1 +attach +m1 m1 m1`,
		"a queue that is down causes no repeats at the others": `
			down:far pub:m1 pub:m2 flush get > +m1 +m2 m1 m2 |
			wait:1000 flush forget-keys crash flush get > other | up wait:1000 flush get-other log > m1 m2 log:1`,
	} {
		t.Run(name, func(t *testing.T) {
			withQoS2Rig(t, func(r *qos2Rig) { r.Play("on:a1 attach:q flush > +attach |"+script, r.do) })
		})
	}
}

// A session with all packet ids in use has one record, and is charged less than 32 KiB.
func TestAllPacketIDs(t *testing.T) {
	long.SkipIfShort(t)
	withQoS2Rig(t, func(r *qos2Rig) {
		r.To.Remove()
		r.Play("on:a1 attach:q flush > +attach", r.do)
		for id := 1; id < 1<<16; id++ {
			r.submit(publishQoS2(r.connections["a1"], id, "m1"), nil)
			if id%64 == 0 { // the fake log is slow with many records
				r.do("sync")
			}
		}
		r.Play("flush flush log crash probe:m1 probe:m40000 probe:m65535 > log:1 +probe +probe +probe", r.do)
		if used := r.limits.Memory.Used(); used < 24<<10 || used > 32<<10 {
			t.Errorf("%d bytes are charged", used)
		}
	})
}

func TestPacketIDs(t *testing.T) {
	var ids packetIDs
	for _, id := range []uint16{65535, 1, 64, 63, 1000} {
		ids.add(id)
	}
	ids.remove(64)
	ids.remove(2)
	ids = readPacketIDs(&amqp.Cursor{Rest: ids.append(nil)})
	var got []int
	for id := range 1 << 16 {
		if ids.has(uint16(id)) {
			got = append(got, id)
		}
	}
	if fmt.Sprint(got) != "[1 63 1000 65535]" || len(ids) != 3 {
		t.Errorf("got %v in %d words", got, len(ids))
	}
}

// A restore has given the session's queue another number. A later session of the same client gets the old number.
func TestNewSessionInheritsNoRestoredIDs(t *testing.T) {
	withQoS2Rig(t, func(r *qos2Rig) {
		r.cutOff.Store(true)
		r.Play("on:a1 attach:q flush pub:m1 flush get > +attach +m1 m1 | delete-sessions crash flush >", r.do)
		r.deleted.Store(false)
		r.Play("crash on:a2 attach:q sync pub:m1 flush get > +attach +m1 m1", r.do)
	})
}
