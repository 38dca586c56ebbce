package store_test

import (
	"cmp"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// onDurable is a Handler for messages that do not fail.
type onDurable func(upTo uint64)

func (f onDurable) Durable(upTo uint64)      { f(upTo) }
func (onDurable) Failed(_ uint64, err error) { panic(err) }

// withStalledCommit calls f while the committer waits for a sync. The commit continues when f returns.
func withStalledCommit(t *testing.T, f func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.SegmentSize, r.opt.LogMax, r.opt.CommitMax, r.opt.PendingMax = 8<<20, 32<<20, 1<<20, 1<<20
		r.open()
		defer r.close()
		r.fill(r.queue(100), 1, 1)
		synctest.Wait()
		resume := make(chan struct{})
		r.disk.Hook(func(storetest.Op) error { <-resume; return nil })
		r.queue(100).Sync(func(error) {})
		r.queue(100).Message(&store.Message{Seq: 2})
		r.queue(100).Submit()
		synctest.Wait()
		f(r)
		close(resume)
		synctest.Wait()
	})
}

func tenantQueue(r *rig, id uint64, tenant *store.Tenant, h store.Handler) *store.Queue {
	q := r.st.Queue(id)
	q.SetTenant(tenant)
	q.Handle(h, store.FlushSync)
	return q
}

// Each queue of the flood has few messages, so only their tenant tells them from the light queue.
func TestLightTenantPassesAFlood(t *testing.T) {
	const queues, each = 40, 50
	written := uint64(queues * each)
	withStalledCommit(t, func(r *rig) {
		var heavy, light store.Tenant
		var slow <-chan struct{}
		for id := uint64(1); id <= queues; id++ {
			q := tenantQueue(r, id, &heavy, nil)
			for seq := uint64(1); seq <= each; seq++ {
				q.Message(&store.Message{Seq: seq, Body: make([]byte, 1000)})
			}
			slow = q.Submit()
		}
		q := tenantQueue(r, queues+1, &light, onDurable(func(uint64) { written = r.st.Stats().Messages }))
		q.Message(&store.Message{Seq: 1})
		if waits := q.Submit() != nil; waits || slow == nil {
			r.Errorf("backpressure: %v for the light tenant, %v for the flood", waits, slow != nil)
		}
	})
	if written > 4*each {
		t.Errorf("the confirm has waited for %d messages", written)
	}
}

// Tiny messages cost more than their bytes.
func TestLightTenantPassesAWideFanout(t *testing.T) {
	const queues = 1000
	written := uint64(queues)
	withStalledCommit(t, func(r *rig) {
		var heavy, light store.Tenant
		for id := uint64(101); id <= 100+queues; id++ {
			q := tenantQueue(r, id, &heavy, nil)
			q.Message(&store.Message{Seq: 1})
			q.Submit()
		}
		q := tenantQueue(r, 1, &light, onDurable(func(uint64) { written = r.st.Stats().Messages }))
		q.Message(&store.Message{Seq: 1})
		q.Submit()
	})
	if written > queues/2 {
		t.Errorf("the confirm has waited for %d messages", written)
	}
}

// The message of the heavy tenant is larger than a short commit, and each commit has a message of the light tenant.
func TestHeavyTenantDoesNotStarve(t *testing.T) {
	const most = 20
	var commits uint64
	withStalledCommit(t, func(r *rig) {
		var heavy, light store.Tenant
		arrived := false
		large := tenantQueue(r, 1, &heavy, onDurable(func(uint64) { arrived = true }))
		large.Message(&store.Message{Seq: 1, Body: make([]byte, 500_000)})
		large.Submit()
		var q *store.Queue
		next := func(last uint64) {
			commits = last
			if !arrived && last < most {
				q.Message(&store.Message{Seq: last + 1})
				q.Submit()
			}
		}
		q = tenantQueue(r, 2, &light, onDurable(next))
		next(0)
	})
	if commits > 2 {
		t.Errorf("the large message has waited for %d commits", commits)
	}
}

func TestQueuesWithBacklogsTakeTurns(t *testing.T) {
	const count = 500 // several commits
	var first, waited uint64
	withStalledCommit(t, func(r *rig) {
		var tenant store.Tenant
		for i, h := range []onDurable{
			func(upTo uint64) { first = upTo },
			func(uint64) { waited = cmp.Or(waited, first) },
		} {
			q := tenantQueue(r, uint64(i+1), &tenant, h)
			for seq := uint64(1); seq <= count; seq++ {
				q.Message(&store.Message{Seq: seq, Body: make([]byte, 7000)})
			}
			q.Submit()
		}
	})
	if waited > count/2 {
		t.Errorf("the second queue has waited for %d messages of the first", waited)
	}
}

// The light tenants append during each sync, so the pending bytes never fall to half of their limit.
func TestLightTenantsDoNotProlongBackpressure(t *testing.T) {
	const tenants, most = 12, 10
	var rounds uint64
	withStalledCommit(t, func(r *rig) {
		var light []*store.Queue
		for id := range uint64(tenants) {
			light = append(light, tenantQueue(r, id+1, new(store.Tenant), nil))
		}
		appendRound := func() {
			rounds++
			for _, q := range light {
				q.Message(&store.Message{Seq: rounds, Body: make([]byte, 50_000)})
				q.Submit()
			}
		}
		appendRound()
		heavy := tenantQueue(r, tenants+1, new(store.Tenant), nil)
		heavy.Message(&store.Message{Seq: 1, Body: make([]byte, 600_000)})
		slow := heavy.Submit()
		stalled := r.st.Stats().Commits // the stalled commit takes no round, so it must add none
		var mu sync.Mutex               // the cleaner syncs too
		r.disk.Hook(func(op storetest.Op) error {
			mu.Lock()
			defer mu.Unlock()
			select {
			case <-slow:
			default:
				if op.Kind == "sync" && rounds < most && r.st.Stats().Commits > stalled {
					appendRound()
				}
			}
			return nil
		})
	})
	if rounds == most {
		t.Error("the heavy tenant has waited until the others were done")
	}
}

func TestShortCommitsSuitTheDisk(t *testing.T) {
	for _, tt := range []struct {
		name        string
		sync        time.Duration
		rate        int // bytes a microsecond
		least, most int
	}{
		{"NVMe", 100 * time.Microsecond, 1000, 200 << 10, 600 << 10},
		{"network volume", 2 * time.Millisecond, 250, 750 << 10, 1500 << 10},
		{"spinning disk", 12 * time.Millisecond, 200, 3 << 20, 4 << 20},
	} {
		got := store.ShortCommit(func(bytes int) time.Duration {
			return tt.sync + time.Duration(bytes/tt.rate)*time.Microsecond
		})
		if got < tt.least || got > tt.most {
			t.Errorf("%s: %d bytes, want %d to %d", tt.name, got, tt.least, tt.most)
		}
	}
}

// Buffers have a least size, so a buffer for each message would take many times the memory that a queue has charged.
func TestUnwrittenMessagesShareBuffers(t *testing.T) {
	withStalledCommit(t, func(r *rig) {
		q := r.queue(1)
		for seq := uint64(1); seq <= 100; seq++ {
			q.Message(&store.Message{Seq: seq, Props: []byte{byte(seq)}, Body: []byte("a"), More: [][]byte{{'b'}}})
		}
		read := make(chan []store.Message)
		q.Read(1, 100, 1<<20, func(list []store.Message, _ error) { read <- list })
		list := <-read
		buffers := map[*byte]bool{}
		for i, m := range list {
			buffers[&m.Memory.(store.Buffer).Bytes()[0]] = true
			if m.Props[0] != byte(i+1) || string(m.Body) != "ab" {
				r.Errorf("message %d is %v", i+1, m)
			}
		}
		if len(list) != 100 || len(buffers) != 1 {
			r.Errorf("%d messages in %d buffers", len(list), len(buffers))
		}
	})
}
