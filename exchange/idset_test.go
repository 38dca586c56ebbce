package exchange

import (
	"fmt"
	"math"
	"runtime"
	"testing"
)

// heapBytes returns the size of the live heap. The contents of a sync.Pool survive one collection.
func heapBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// Each connection that has published has a Router.
func TestIdleRouterIsSmall(t *testing.T) {
	const wide = 1000
	tab := NewTable("/")
	for i := range wide {
		name := fmt.Sprint("n", i)
		tab, _ = tab.AddQueue(&Queue{Name: name, ID: uint32(100_000 + i)}).Declare(Spec{Name: name, Type: "fanout"})
		tab = mustBind(t, tab, Binding{Source: "amq.fanout", Destination: name, ToExchange: true})
		tab = mustBind(t, tab, Binding{Source: name, Destination: name})
	}
	for source, want := range map[string]int{"": 1, "n999": 1, "amq.fanout": wide} {
		x, _ := tab.Exchange(source)
		routers := make([]Router, 100)
		before := heapBytes()
		for i := range routers {
			if got := len(routers[i].Route(tab, x, &Msg{Key: "n999"}, nil)); got != want {
				t.Fatalf("exchange %q: routed to %d queues, want %d", source, got, want)
			}
		}
		if each := (heapBytes() - before) / len(routers); each > 1000 {
			t.Errorf("exchange %q: a Router keeps %d bytes", source, each)
		}
		runtime.KeepAlive(routers)
	}
	runtime.KeepAlive(tab)
}

// Each exchange leads to all exchanges and all queues. The sizes are on both sides of searchMax.
func TestEachDestinationOnce(t *testing.T) {
	var r Router
	for n := 1; n <= 2*searchMax+2; n++ {
		tab := queues(n)
		for i := range n {
			tab, _ = tab.Declare(Spec{Name: fmt.Sprint("x", i), Type: "x-recent-history"})
		}
		for i := range n * n {
			source := fmt.Sprint("x", i/n)
			tab = mustBind(t, tab, Binding{Source: source, Destination: fmt.Sprint("x", i%n), ToExchange: true})
			tab = mustBind(t, tab, Binding{Source: source, Destination: fmt.Sprint("q", i%n)})
		}
		x, _ := tab.Exchange("x0")
		var found []*Queue
		for round := 1; round <= 2; round++ { // the queues of the first round do not count in the second
			found = r.Route(tab, x, &Msg{}, found)
			if len(found) != round*n || len(r.History) != n {
				t.Errorf("size %d, round %d: %d queues, %d exchanges", n, round, len(found), len(r.History))
			}
		}
	}
}

func TestIDSetWraps(t *testing.T) {
	var s idSet
	s.empty()
	s.add(1)
	s.mark = math.MaxUint32
	s.empty()
	if !s.add(0) || !s.add(1) || s.add(1) {
		t.Errorf("after the wrap: %+v", s)
	}
}
