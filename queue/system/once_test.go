package system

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
	"github.com/warrenmq/warren/queue/internal/dedup"
)

// A onceRig is a txRig whose queue has the engine from DeliverOnce. The name of a connection begins with the letter of
// its session.
type onceRig struct {
	*txRig
	connections map[string]*Connection
	began       map[string]int64
	current     string
	deleted     atomic.Bool // the queues of all sessions
	cutOff      atomic.Bool
	durable     []store.Message // what a crash leaves of the log
}

func withOnceRig(t *testing.T, f func(r *onceRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &onceRig{txRig: newTxRig(t), connections: map[string]*Connection{}, began: map[string]int64{}}
		defer r.end()
		r.tx.Remove()
		r.log.Dropped = false
		r.tx = newProxy(DeliverOnce(r, &r.limits), queue.Config{Durable: true}, r)
		r.tx.Lead(recovering(r.log))
		f(r)
	})
}

func (r *onceRig) HasQueue(string, uint64) bool { return !r.deleted.Load() }
func (r *onceRig) KnowsRoutes() bool            { return !r.cutOff.Load() }

func (r *onceRig) submit(m *amqp.Message, from queue.Publisher) {
	r.tx.Submit([]queue.Event{queue.PublishNeeded(m, from, 1)})
	m.Release(1)
}

func publishOnce(c *Connection, id int, body string) *amqp.Message {
	m := amqp.Compose("", "to", &amqp.Properties{}, []byte(body))
	defer m.Release(1)
	m.SetAnnotations(amqp.Annotations{}.With(amqp.AnnotationMQTT, "topic"))
	return c.Publish(m, uint16(id))
}

// do carries out one word of a script. The packet id of a message is the number behind the first letter of its body.
func (r *onceRig) do(word string) {
	verb, arg, _ := strings.Cut(word, ":")
	c := r.connections[r.current]
	id, _ := strconv.Atoi(strings.TrimLeft(arg, "mn"))
	switch verb {
	case "on": // the following requests come from this connection
		if _, known := r.connections[arg]; !known {
			r.connections[arg], r.began[arg] = NewConnection(r.user, uint64(arg[0])), clock.Millis()
		}
		r.current = arg
	case "attach": // arg is the name of the session's queue
		r.submit(c.Attach(arg, r.began[r.current]), &txAnswer{r.txRig, verb})
	case "pub":
		r.submit(publishOnce(c, id, arg), &txAnswer{r.txRig, arg})
	case "probe":
		m := amqp.Compose("", "to", &amqp.Properties{}, []byte(arg))
		r.submit(c.Probe(m, uint16(id)), &txAnswer{r.txRig, verb})
		m.Release(1)
	case "rel":
		r.submit(c.Release(uint16(id)), &txAnswer{r.txRig, verb})
	case "sync":
		r.log.Mu.Lock()
		r.durable = slices.Clone(r.log.Live)
		r.log.Mu.Unlock()
		r.log.Commit()
	case "crash": // unlike restart, it undoes the settlements since the last sync
		r.tx.Follow(nil)
		r.log.Live = slices.Clone(r.durable)
		r.tx.Lead(recovering(r.log))
	case "flush": // all stored messages reach the queue
		for range 3 {
			r.do("sync")
			r.do("sync-queue")
		}
	case "forget-keys": // as if the queue had taken many other messages
		m := amqp.Compose("", "to", &amqp.Properties{}, []byte("other"))
		dedup.Key{Kind: dedup.Transactional, Scope: dedup.OnceScope, Size: 1}.Put(m, nil)
		r.to.Submit([]queue.Event{queue.Publish(m, nil, 0)})
		m.Release(1)
	case "delete-sessions":
		r.deleted.Store(true)
	case "fill-memory":
		r.limits.Memory.Add(1 << 30)
	case "free-memory":
		r.limits.Memory.Add(-1 << 30)
	default:
		r.txRig.do(word)
	}
	synctest.Wait()
}

// The scripts are as in TestTransactions. Each begins with the attached connection a1.
func TestOnce(t *testing.T) {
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
			withOnceRig(t, func(r *onceRig) { r.play("on:a1 attach:q flush > +attach |"+script, r.do) })
		})
	}
}

// A session with all packet ids in use has one record, and is charged less than 32 KiB.
func TestAllPacketIDs(t *testing.T) {
	long.SkipIfShort(t)
	withOnceRig(t, func(r *onceRig) {
		r.to.Remove()
		r.play("on:a1 attach:q flush > +attach", r.do)
		for id := 1; id < 1<<16; id++ {
			r.submit(publishOnce(r.connections["a1"], id, "m1"), nil)
			if id%64 == 0 { // the fake log is slow with many records
				r.do("sync")
			}
		}
		r.play("flush flush log crash probe:m1 probe:m40000 probe:m65535 > log:1 +probe +probe +probe", r.do)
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
	withOnceRig(t, func(r *onceRig) {
		r.cutOff.Store(true)
		r.play("on:a1 attach:q flush pub:m1 flush get > +attach +m1 m1 | delete-sessions crash flush >", r.do)
		r.deleted.Store(false)
		r.play("crash on:a2 attach:q sync pub:m1 flush get > +attach +m1 m1", r.do)
	})
}
