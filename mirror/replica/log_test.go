package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/logtest"
)

func TestMain(m *testing.M) { leak.Main(m) }

// opener is a Host that passes on the storage of each queue.
type opener struct {
	served chan served
}

type served struct {
	id mirror.GroupID
	st queue.Storage
}

func (o opener) Lead(q mirror.GroupID, st queue.Storage) { o.served <- served{q, st} }
func (o opener) StepDown(mirror.GroupID)                 {}
func (o opener) Pause(mirror.GroupID, bool)              {}
func (o opener) FlushConfirms(mirror.GroupID)            {}

// The log passes the suite of every queue.Log, whether the queue is on one node or on several, on disk or in memory.
func TestLog(t *testing.T) {
	for _, tt := range []struct {
		name  string
		roles []mirror.Role
	}{
		{"one disk", []mirror.Role{mirror.Disk}},
		{"two disks", []mirror.Role{mirror.Disk, mirror.Disk}},
		{"three disks", []mirror.Role{mirror.Disk, mirror.Disk, mirror.Disk}},
		{"memory", []mirror.Role{mirror.RAM, mirror.RAM}},
		{"disk and memory", []mirror.Role{mirror.Disk, mirror.RAM}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if !slices.Equal(tt.roles, []mirror.Role{mirror.Disk, mirror.RAM}) { // which covers both kinds of node
				long.SkipIfShort(t)
			}
			logtest.Run(t, func(t *testing.T) logtest.Backend { return place(t, tt.roles) })
		})
	}
}

func place(t *testing.T, roles []mirror.Role) logtest.Backend {
	w := newWorld(t, 1, roles...)
	// Time is not virtual here. On a busy machine a mirror would be left behind, a leader with a slow disk hand its
	// queue over, and a node that takes long to restart lose it, which the suite knows nothing of.
	w.opt, w.lenient = mirror.Options{LagTimeout: time.Hour, RefuseAfter: time.Hour}, true
	ready := opener{make(chan served, 100)}
	w.host = func(*node) Host { return ready }
	w.begin()
	t.Cleanup(func() { w.end(true) })
	near := mirror.NodeID(1)
	logs := map[mirror.GroupID]queue.Storage{}
	open := func(id mirror.GroupID) queue.Log {
		w.create(id, &mirror.Policy{Mode: mirror.All}, near) // does nothing if it is there
		for logs[id].Open == nil {
			s := <-ready.served
			for s.st.Mode() == queue.Paused { // until the node has its lease
				time.Sleep(time.Millisecond)
			}
			logs[s.id] = s.st
		}
		return logs[id].Open()
	}
	p := logtest.Backend{Mirrored: len(roles) > 1}
	p.Open = func(id uint64) queue.Log { return open(mirror.GroupID(id)) }
	if roles[0] == mirror.Disk && roles[len(roles)-1] == mirror.Disk {
		p.Restart = func() logtest.Backend {
			for _, n := range w.nodes {
				n.stop(false)
			}
			clear(logs)
			for len(ready.served) > 0 {
				<-ready.served
			}
			w.startAll()
			return p
		}
	}
	return p
}
