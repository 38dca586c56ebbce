package rocketmq_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/bubble"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
)

func TestMembers(t *testing.T) { bubble.Run(t, testMembers) }

func testMembers(t *testing.T) {
	b := start(t, 3)
	a, other := dial(t, b.Node(0)), dial(t, b.Node(1))
	a.expect(rmq.ListMembers("g"), 1, "no members")
	a.do(rmq.Join("a", "g"))
	other.do(rmq.Join("b", "g"))
	a.hears("g", "a", "b")
	other.do(rmq.Leave("b", "g"))
	a.hears("g", "a")

	// The Go client goes from node to node. Its old connections neither take it out nor keep it in.
	old, older := dial(t, b.Node(2)), dial(t, b.Node(2))
	for _, c := range []client{older, old, other} {
		c.do(rmq.Join("b", "g"))
	}
	older.Close()
	time.Sleep(20 * time.Second)
	equal(t, "the members", a.do(rmq.ListMembers("g")).Members(), list("a", "b"))
	other.Close()
	time.Sleep(20 * time.Second)
	equal(t, "the members", a.do(rmq.ListMembers("g")).Members(), list("a"))

	old.do(rmq.Join("b", "g"))
	time.Sleep(90 * time.Second)
	old.expect(rmq.Route("t"), 17, "")
	equal(t, "after two minutes without a heartbeat of a", a.do(rmq.ListMembers("g")).Members(), list("b"))
}

func TestFailover(t *testing.T) { bubble.Run(t, testFailover) }

// Each node is lost in turn, so one of them has the coordinator.
func testFailover(t *testing.T) {
	b := start(t, 3)
	dial(t, b.Node(0)).store("t", "m")
	for lost := range 3 {
		holder, rival, onLost := dial(t, b.Node((lost+1)%3)), dial(t, b.Node((lost+2)%3)), dial(t, b.Node(lost))
		locks := func(c client, id string) bool { return c.do(rmq.Lock(id, "g", "t", 0)).Locked() }
		holder.do(rmq.Join("holder", "g"))
		rival.do(rmq.Join("rival", "g"))
		onLost.do(rmq.Join("lost", "g"))
		equal(t, "the first lock", locks(holder, "holder"), true)
		holder.do(rmq.Commit("g", "t", 0, int64(lost+1)))
		b.Node(lost).Kill()

		if members := rival.do(rmq.ListMembers("g")).Members(); len(members) < 2 {
			t.Fatalf("the members are %v, so they would take too many queues", members)
		}
		rival.hears("g", "holder", "rival")
		equal(t, "the locks", []bool{locks(rival, "rival"), locks(holder, "holder")}, []bool{false, true})
		equal(t, "the offset", rival.do(rmq.QueryOffset("g", "t", 0)).Number("offset"), int64(lost+1))

		holder.Close()
		b.Node(lost).Start()
		time.Sleep(30 * time.Second)
		equal(t, "the lock while a client that has left may trust it", locks(rival, "rival"), false)
		time.Sleep(time.Minute)
		equal(t, "the lock after its time", locks(rival, "rival"), true)
		rival.do(rmq.Unlock("rival", "g", "t", 0))
		rival.Close()
	}
}

func TestRaceForLock(t *testing.T) { bubble.Run(t, testRaceForLock) }

func testRaceForLock(t *testing.T) {
	b := start(t, 3)
	dial(t, b.Node(0)).store("t", "m")
	var clients []client
	for i := range 9 {
		clients = append(clients, dial(t, b.Node(i%3)))
		clients[i].do(rmq.Join("c", "g"))
	}
	for queue := range 4 {
		var opaque, holders int
		for i, c := range clients {
			opaque = c.Ask(rmq.Lock(string(rune('a'+i)), "g", "t", queue))
		}
		for _, c := range clients {
			if c.answer(opaque).Locked() {
				holders++
			}
		}
		equal(t, "the holders", holders, 1)
	}
}

func TestManyGroups(t *testing.T) { bubble.Run(t, testManyGroups) }

// A user's flood of groups ends at the budget. Its older groups go on, and so do new groups of other users.
func testManyGroups(t *testing.T) {
	n := start(t, 1, "vm_memory_high_watermark.absolute = 2GB", "warren.budget.tracking = 0.0001").Node(0)
	c, greedy := dial(t, n), dialAs(t, n, "greedy", ".*")
	c.store("t", "m")
	for i := 0; ; i++ {
		answer := greedy.answer(greedy.Ask(rmq.Commit(fmt.Sprint("g", i), "t", 0, 0)))
		if answer.Code == 14 && strings.Contains(answer.Remark, "no memory") {
			break
		}
		if answer.Code != 0 || i > 10_000 {
			t.Fatalf("group %d gets the answer %d %q", i, answer.Code, answer.Remark)
		}
	}
	greedy.expect(rmq.Commit("g0", "t", 0, 1), 0, "")
	c.expect(rmq.Commit("other", "t", 0, 1), 0, "")
	api(t, n, "DELETE", "topics/%2F/t", "")
	c.store("t", "m")
	greedy.do(rmq.Commit("later", "t", 0, 1))
}

func TestRenamedStream(t *testing.T) { bubble.Run(t, testRenamedStream) }

func testRenamedStream(t *testing.T) {
	b := start(t, 1)
	api(t, b.Node(0), "PUT", "queues/%2F/old", `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	c := dial(t, b.Node(0))
	c.store("old", "a", "b")
	c.do(rmq.Commit("g", "old", 0, 1))
	api(t, b.Node(0), "PATCH", "queues/%2F/old", `{"name": "new"}`)
	b.Restart()
	equal(t, "the offset", dial(t, b.Node(0)).do(rmq.QueryOffset("g", "new", 0)).Number("offset"), 1)
}
