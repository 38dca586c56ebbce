package exchange

import (
	"fmt"
	"slices"
	"testing"
)

// routes returns the IDs of the queues for a key, sorted.
func routes(tab *Table, exchange, key string) (ids []uint32) {
	x, _ := tab.Exchange(exchange)
	for _, q := range new(Router).Route(tab, x, &Msg{Key: key}, nil) {
		ids = append(ids, q.ID)
	}
	slices.Sort(ids)
	return ids
}

// renamed returns tab with another name for a queue.
func renamed(tab *Table, name, to string, aliases ...string) (*Table, *Queue) {
	old, _ := tab.Queue(name)
	q := *old
	q.Name, q.Names = to, &Names{Former: []string{name}, Aliases: aliases}
	return tab.ReplaceQueue(name, &q), &q
}

func TestRenamedQueue(t *testing.T) {
	before := world(t, "d direct auto-delete", "d -> q0 k")
	tab, q := renamed(before, "q0", "new", "q0")
	for _, way := range [][2]string{{"", "new"}, {"", "q0"}, {"d", "k"}} {
		if got := routes(tab, way[0], way[1]); !slices.Equal(got, []uint32{q.ID}) {
			t.Errorf("%q leads to %v", way, got)
		}
	}
	if _, listed := tab.Queue("q0"); listed || tab.QueueCount() != before.QueueCount() {
		t.Error("the alias is listed as a queue")
	}
	byAlias := Binding{Source: "d", Destination: "q0", Key: "k"}
	if _, added, err := tab.Bind(byAlias); added || err != nil {
		t.Errorf("the old binding is added again: %v, %v", added, err)
	}
	if _, removed, _ := tab.Unbind(byAlias); len(removed) != 1 {
		t.Errorf("removed by the alias: %v", removed)
	}
	tab, _, _ = tab.RemoveQueue("new")
	if _, found := tab.Formerly("q0"); found || routes(tab, "", "q0") != nil {
		t.Error("the alias outlives its queue")
	}
}

// Otherwise later messages of a key would overtake those that wait in another queue.
func TestRenameMovesNoKey(t *testing.T) {
	for _, kind := range []string{"x-consistent-hash", "x-modulus-hash"} {
		before := world(t, "h "+kind, "h -> q0 1", "h -> q1 1", "h -> q2 1")
		after, q := renamed(before, "q0", "z")
		reused := after.AddQueue(&Queue{Name: "q0", ID: 99})
		reused = mustBind(t, reused, Binding{Source: "h", Destination: "q0", Key: "1"})
		reached := map[uint32]bool{}
		for i := range 200 {
			key := fmt.Sprint(i)
			if was, is := routes(before, "h", key), routes(after, "h", key); !slices.Equal(was, is) {
				t.Fatalf("%s: key %s has moved from %v to %v", kind, key, was, is)
			}
			reached[routes(reused, "h", key)[0]] = true
		}
		if !reached[q.ID] || !reached[99] {
			t.Errorf("%s: with a new queue of the old name, the keys reach only %v", kind, reached)
		}
	}
}
