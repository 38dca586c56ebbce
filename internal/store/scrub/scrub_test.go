package scrub

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A node is a Cluster with one replicated log. Each body is a message; "" is a settled one, and "?" an unreadable one.
type node struct {
	*Scrubber
	name   string
	bodies []string
	all    map[string]*node // the leader is "a"
	silent bool
	cost   time.Duration // of reading a message
	reads  int           // of messages

	saved     []byte
	differing []string
}

func newNodes(t *testing.T, copies ...string) map[string]*node {
	all := map[string]*node{}
	for i, bodies := range copies {
		n := &node{name: string(rune('a' + i)), bodies: strings.Split(bodies, ","), all: all}
		st, _, err := store.Open(storetest.New(1), "data", store.Options{SegmentSize: 64 << 10})
		if err != nil {
			t.Fatal(err)
		}
		n.start(st)
		t.Cleanup(func() {
			n.Close(context.Background())
			st.Close()
		})
		all[n.name] = n
	}
	return all
}

const week = 7 * 24 * time.Hour

func (n *node) start(st *store.Store) {
	log := slog.New(slog.DiscardHandler)
	n.Scrubber = New(Options{
		Store: st, Cluster: n, Log: log, Incidents: integrity.New(log, nil, nil),
		Owner:    func(uint64) integrity.Subject { return integrity.Subject{VHost: "/", Queue: "q"} },
		Interval: week, Share: 0.02, Saved: n.saved, Save: func(b []byte) error { n.saved = b; return nil },
	})
}

func (n *node) Logs() []uint64             { return []uint64{7} }
func (n *node) Last(uint64) (uint64, bool) { return uint64(len(n.bodies)), true }

// Verify reads two numbers at a time, or three on a mirror.
func (n *node) Verify(_, from, to uint64, _ int, yield func(*store.Message)) (v store.Verified) {
	to, v.Next = min(to, uint64(len(n.bodies))), from+2
	if n.name != "a" {
		v.Next++
	}
	for seq := from; seq < v.Next && seq <= to; seq++ {
		m := store.Message{Seq: seq, Body: []byte(n.bodies[seq-1]), Deliveries: uint32(n.name[0]), Flags: n.name[0]}
		if n.bodies[seq-1] == "?" {
			m.Err = store.ErrDamaged
		}
		if len(m.Body) > 0 {
			n.reads++
			time.Sleep(n.cost)
			yield(&m)
		}
	}
	if v.Next > to {
		v.Next = 0
	}
	return v
}

func (n *node) Repair(_ context.Context, _ uint64, messages []uint64) (complete bool) {
	complete = true
	for _, other := range n.all {
		complete = complete && !other.silent
		for _, seq := range messages {
			if body := other.bodies[seq-1]; !other.silent && body != "?" {
				n.bodies[seq-1] = body
			}
		}
	}
	return complete
}

func (*node) Restore(_ uint64, list []store.Message) []store.Message { return list }

func (n *node) Mirrors(uint64) map[string]uint64 {
	mirrors := map[string]uint64{}
	for name, other := range n.all {
		if n.name == "a" && other != n {
			mirrors[name] = uint64(len(other.bodies))
		}
	}
	return mirrors
}

func (n *node) Ask(ctx context.Context, name string, request []byte) ([]byte, error) {
	if n.all[name].silent {
		return nil, errors.New("no link")
	}
	return n.all[name].Answer(ctx, request)
}

func (n *node) Differs(_ uint64, name string) { n.differing = append(n.differing, name) }

func TestVerify(t *testing.T) {
	const good = "1,2,3,4,5"
	for name, tt := range map[string]struct {
		copies             []string
		silent             string
		damaged, repaired  int64
		differing, problem string
	}{
		"intact":                {copies: []string{good, good, good}},
		"settlements under way": {copies: []string{",,3,4,5", "1,2,3", ",2,3,,5"}},
		"unreadable":            {copies: []string{"1,?,3,4,?", good}, damaged: 2, repaired: 2},
		"unreadable everywhere": {copies: []string{"1,?", "1,?"}, damaged: 1, problem: "no other copy"},
		"other copy is away":    {copies: []string{"1,?", "1,2"}, silent: "b", damaged: 1, problem: "may have a copy"},
		"mirror is away":        {copies: []string{good, good}, silent: "b", problem: "not compared"},
		"wrong mirror": {copies: []string{good, "1,x,3,x,5", good}, damaged: 2, differing: "b",
			problem: "stopped"},
		"wrong leader": {copies: []string{"x", "1", "1"}, damaged: 2, differing: "b c", problem: "stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			all := newNodes(t, tt.copies...)
			for name, n := range all {
				n.silent = name == tt.silent
			}
			r, err := all["a"].Scrubber.Verify(t.Context(), nil, func(Report) {})
			if err != nil || r.Damaged != tt.damaged || r.Repaired != tt.repaired {
				t.Errorf("got %+v, %v", r, err)
			}
			if got := strings.Join(all["a"].differing, " "); got != tt.differing {
				t.Errorf("%q differ, want %q", got, tt.differing)
			}
			wanted := func(p Problem) bool { return strings.Contains(p.Reason, tt.problem) }
			if slices.ContainsFunc(r.Problems, wanted) != (tt.problem != "") {
				t.Errorf("the problems are %+v, want %q", r.Problems, tt.problem)
			}
		})
	}
}

// A node that is restarted more often than a pass takes gets through, within its budget, and then rests until the next
// pass is due.
func TestBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages, uptime = 1000, 10 * time.Minute
		n := newNodes(t, strings.Repeat("m,", messages-1)+"?")["a"]
		n.cost = 50 * time.Millisecond // 42 minutes for all at 2 %
		run := func(d time.Duration) (reads int) {
			n.reads = 0
			n.start(n.opt.Store)
			go n.Run()
			time.Sleep(d)
			n.Close(t.Context())
			return n.reads
		}
		total := 0
		for range 5 {
			reads := run(uptime)
			if busy := time.Duration(reads) * n.cost; busy > uptime/50 {
				t.Errorf("busy for %v of %v", busy, uptime)
			}
			total += reads
		}
		if _, at := n.Stats(); at.IsZero() || total > messages+1 || n.opt.Incidents.Totals().FoundMessages != 1 {
			t.Fatalf("complete at %v after %d reads, with %+v", at, total, n.opt.Incidents.Totals())
		}
		time.Sleep(week - 2*time.Hour)
		if reads := run(time.Hour); reads != 0 {
			t.Errorf("%d reads before the next pass is due", reads)
		}
		if reads := run(time.Hour); reads < messages {
			t.Errorf("%d reads in the next pass", reads)
		}
	})
}

// A repair that had to wait for another node is not left to the next pass, and its damage counts once.
func TestPendingRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newNodes(t, "1,2", "1,?")
		all["a"].silent = true
		go all["b"].Run()
		time.Sleep(time.Hour + time.Second)
		synctest.Wait()
		all["b"].Close(t.Context())
		if got := all["b"].opt.Incidents.Totals().FoundMessages; got != 1 || all["b"].reads < 10 {
			t.Errorf("%d found in %d reads", got, all["b"].reads)
		}
	})
}
