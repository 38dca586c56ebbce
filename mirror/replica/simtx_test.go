package replica

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// Transactions over two queues run on clusters that fail as in TestSim. Publishers give up halfway, repeat and
// contradict their decisions, and the consumers of checks come and go (simtxclient_test.go). The messages of a
// transaction are decided together or not at all, arrive once and in the order of the commits, and are given up only
// after all checks have reached a consumer. TestTransactionRules shows that each of these checks can fail.
func TestSimTransactions(t *testing.T) {
	first, last := seeds(3)
	var total txCounts
	for seed := first; seed <= last && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) { simulateTransactions(t, seed, &total) })
	}
	t.Logf("%+v", total)
	if n := int(last - first + 1); n >= 3 && !t.Failed() &&
		min(total.committed/4, total.rolledBack, total.givenUp, total.contradicted, total.elections) < 4*n {
		t.Error("the simulation has hardly seen anything")
	}
}

type txCounts struct{ committed, rolledBack, givenUp, contradicted, unanswered, overtaken, elections int }

// The queues. Faults aim at the first two, whose policies change too.
const (
	txQueue mirror.GroupID = iota + 1
	txLeft
	txRight
	txChecks
)

// A txSim is the transactions of a simulation as their clients have seen them.
type txSim struct {
	c *crowd

	// guarded by the crowd's mu
	all      []*simTx
	prepared []*simPrepared
	clock    int // orders events across goroutines
	arrived  map[mirror.GroupID][]*simPrepared
	counts   *txCounts
}

// A decisionSet is a set of ways in which a transaction ends.
type decisionSet uint8

const (
	commit decisionSet = 1 << iota
	rollback
	giveUp
)

type simTx struct {
	id       string
	limit    int
	prepared []*simPrepared
	answer   decisionSet // to checks; 0: none

	sent      decisionSet // decisions that clients have published
	told      decisionSet // outcomes that the broker has reported
	checks    map[int64]bool
	asked     int // clock when the first commit was published
	confirmed int // clock when a commit was first confirmed; 0: never
}

type simPrepared struct {
	of        *simTx
	number    int
	to        []mirror.GroupID
	confirmed bool
	letters   map[mirror.GroupID]int
	copies    map[mirror.GroupID]int
}

func simulateTransactions(t testing.TB, seed uint64, counts *txCounts) {
	c := anyCrowd(t, seed)
	for _, n := range c.nodes {
		n.role = mirror.Disk // RAM nodes may forget confirmed messages
	}
	defer func() { trace = nil }()
	s := &txSim{c: c, counts: counts, arrived: map[mirror.GroupID][]*simPrepared{}}
	c.host = func(n *node) Host { return &proxyHost{simHost: &simHost{c, n}, fill: s.open} }
	c.begin()
	go c.relink()
	for id := txQueue; id <= txChecks; id++ {
		c.create(id, c.policy(new(simQueue)), mirror.NodeID(1+c.intn(3)))
	}
	c.trouble()
	c.spread()
	s.await("all are decided", func(st queue.TransactionStats) bool { return st.Undecided+st.Releasing == 0 })
	for _, id := range []mirror.GroupID{txLeft, txRight} {
		s.drain(id)
	}
	c.mu.Lock()
	s.checkOutcomes()
	s.checkOrder()
	counts.elections += c.counts.elections
	c.mu.Unlock()
	if seed%3 == 1 && !testing.Short() { // a minute of idle nodes costs as much as all the rest
		s.await("all are forgotten", func(st queue.TransactionStats) bool { return st.Remembered == 0 })
		c.checkReleased()
	}
	c.end(true)
	time.Sleep(10 * time.Second) // until all timers have fired
}

// await waits until all queues have a leader, and the statistics of transactions are as wanted.
func (s *txSim) await(what string, done func(queue.TransactionStats) bool) {
	var st queue.TransactionStats
	for try := 0; try < 100 && !s.c.Failed(); try++ {
		time.Sleep(2 * time.Second)
		synctest.Wait()
		served := 0
		for _, n := range s.c.nodes {
			for id := txQueue; id <= txChecks && n.run != nil; id++ {
				if look := n.run.proxyHost.queues[id].StatsSnapshot(); !look.Proxied {
					served++
					if id == txQueue {
						st = look.Transactions
					}
				}
			}
		}
		if served == int(txChecks) && done(st) {
			return
		}
	}
	if !s.c.Failed() {
		s.c.fail("waiting in vain until %s: %+v", what, st)
	}
}

// checkOutcomes checks that each transaction has ended in one way for all its messages. c.mu is held.
func (s *txSim) checkOutcomes() {
	for _, tx := range s.all {
		outcome, stored := tx.told, false
		for _, h := range tx.prepared {
			stored = stored || h.confirmed
			if len(h.copies) > 0 {
				outcome |= commit
			}
			if len(h.letters) > 0 {
				outcome |= giveUp
			}
		}
		if outcome == 0 && stored {
			outcome = rollback
		}
		switch outcome {
		case 0:
		case commit:
			s.counts.committed++
		case rollback:
			s.counts.rolledBack++
		case giveUp:
			s.counts.givenUp++
			if len(tx.checks) < tx.limit {
				s.c.fail("given up unasked: %v", tx)
			}
		default:
			s.c.fail("not decided together: %v has the outcomes %03b", tx, outcome)
		}
		if outcome&^giveUp&^tx.sent != 0 {
			s.c.fail("not decided together: %v has the outcome %03b, which no client wanted", tx, outcome)
		}
		for _, h := range tx.prepared {
			for _, to := range h.to {
				switch {
				case h.copies[to] > 1:
					s.c.fail("not once: queue %d has %d copies of message %d of %v", to, h.copies[to], h.number, tx)
				case h.confirmed && (outcome == commit && h.copies[to] == 0 || outcome == giveUp && h.letters[to] == 0):
					s.c.fail("not decided together: queue %d lacks message %d of %v", to, h.number, tx)
				}
			}
		}
		if s.c.Failed() {
			return
		}
	}
}

// checkOrder checks that no message is behind one that was committed later. c.mu is held.
func (s *txSim) checkOrder() {
	for id, list := range s.arrived {
		_, hasHole := s.c.holes.Load(id)
		for i, h := range list {
			overtakes := func(o *simPrepared) bool {
				return o.of == h.of && o.number > h.number || h.of.confirmed != 0 && o.of.asked > h.of.confirmed
			}
			switch k := slices.IndexFunc(list[:i], overtakes); {
			case k < 0 || !h.confirmed:
			case s.c.diskFailed, hasHole: // a queue may have refused or lost it at first
				s.counts.overtaken++
			default:
				s.c.fail("out of order: queue %d has message %d of %v behind %d of %v",
					id, h.number, h.of, list[k].number, list[k].of)
				return
			}
		}
	}
}

// owner returns one of three users.
func (tx *simTx) owner() string { return fmt.Sprint("user", tx.id[len(tx.id)-1]%3) }

func (tx *simTx) String() string {
	return fmt.Sprintf("transaction %s (sent %03b, told %03b, checks %v of %d)",
		tx.id, tx.sent, tx.told, tx.checks, tx.limit)
}
