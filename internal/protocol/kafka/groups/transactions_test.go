package groups

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
)

// tx returns the state of the transactional id tx.
func (r *rig) tx() Transaction {
	return r.do(Request{Operation: DescribeTransaction, Transaction: &TransactionRequest{ID: "tx"}}).Transactions[0]
}

// transact makes a write as the present producer of tx. A commit has the offset next in stream 1.
func (r *rig) transact(op Operation, commit bool, next int64) Code {
	return r.do(r.write(op, commit, next)).Code
}

func (r *rig) write(op Operation, commit bool, next int64) Request {
	t := r.tx()
	return Request{
		Operation: op, Generation: -1, Offsets: []Offset{{Stream: "s", Number: 1, Next: next}},
		Transaction: &TransactionRequest{
			ID: "tx", Producer: t.Producer, Epoch: t.Epoch, Timeout: 60_000, Commit: commit,
			Streams: []Offset{{Stream: "s", Number: 2}}, Version: t.Version, Number: rand.Uint64() | 1,
		},
	}
}

func (r *rig) complete() {
	r.do(Request{Operation: CompleteTransaction, Transaction: &TransactionRequest{Number: r.tx().Number}})
}

// begin leaves an open transaction with an offset.
func (r *rig) begin(next int64) {
	r.T.Helper()
	r.complete()
	for _, op := range []Operation{InitProducer, AddStreams, AddOffsets} {
		r.wantCode(fmt.Sprint("operation ", op), r.transact(op, false, next), OK)
	}
}

func TestOneRecordDecidesATransactionAndItsOffsets(t *testing.T) {
	run(t, func(r *rig) {
		r.begin(7)
		r.restart()
		r.Want("unstable", r.do(Request{Operation: Describe}).Unstable, "1")
		r.Want("offsets before", r.offsets(), "map[]")
		r.wantCode("commit", r.transact(EndTransaction, true, 0), OK)
		r.restart()
		r.Want("offsets after", r.offsets(), "map[1:7]")
		r.wantCode("the next transaction, too early", r.transact(AddStreams, false, 0), Concurrent)
		time.Sleep(2 * time.Second)
		r.Want("a new leader writes the markers", (*r.finished.Load())[0].Streams[0].Number, "2")
		r.begin(9)
		r.wantCode("abort", r.transact(EndTransaction, false, 0), OK)
		r.restart()
		r.Want("offsets after an abort", r.offsets(), "map[1:7]")
	})
}

func TestStaleWriteDoesNotEndALaterTransaction(t *testing.T) {
	run(t, func(r *rig) {
		r.begin(1)
		stale := r.write(EndTransaction, true, 0)
		r.wantCode("commit", r.do(stale).Code, OK)
		r.complete()
		r.wantCode("the next transaction", r.transact(AddStreams, false, 0), OK)
		r.wantCode("the commit again", r.do(stale).Code, Concurrent)
		r.Want("state", r.tx().State, "Ongoing")
	})
}

// A snapshot of the group that follows the decision in the log lacks its offsets.
func TestSnapshotBehindADecision(t *testing.T) {
	run(t, func(r *rig) {
		r.begin(7)
		end, release := r.write(EndTransaction, true, 0), make(chan struct{})
		r.Disk.Hook(func(storetest.Op) error { <-release; return nil })
		go r.do(end)
		synctest.Wait()
		go r.commit("", -1, 5, 1)
		synctest.Wait()
		close(release)
		r.restart()
		r.Want("offsets", r.offsets(), "map[1:7 5:1]")
	})
}

func TestTransactionsEndInTime(t *testing.T) {
	run(t, func(r *rig) {
		r.begin(7)
		late, resumed := r.write(EndTransaction, true, 0), r.write(InitProducer, false, 0)
		time.Sleep(61 * time.Second)
		r.complete()
		late.Transaction.Version, resumed.Transaction.Version = r.tx().Version, r.tx().Version
		r.wantCode("a late commit", r.do(late).Code, ProducerFenced)
		r.wantCode("the producer resumes", r.do(resumed).Code, OK)
		time.Sleep(8 * 24 * time.Hour)
		r.Want("after a week", fmt.Sprint(r.records(), r.memory.Used(), r.offsets()), "0 0 map[]")
	})
}

func TestRestoreEndsTransactions(t *testing.T) {
	run(t, func(r *rig) {
		r.begin(7)
		before := r.tx()
		r.id++
		r.restart()
		time.Sleep(time.Second)
		r.Want("state", r.tx().State, "PrepareAbort")
		r.complete()
		fresh := r.write(InitProducer, false, 0)
		fresh.Transaction.Producer = -1
		r.wantCode("a new producer", r.do(fresh).Code, OK)
		r.Want("it has the old producer id", r.tx().Producer == before.Producer, "false")
	})
}

// Under failing writes and restarts, the group's offset is that of the last committed transaction or plain commit.
func TestRandomTransactions(t *testing.T) {
	for seed := range uint64(long.Pick(10, 1000)) {
		run(t, func(r *rig) {
			random, want, pending := rand.New(rand.NewPCG(seed, 3)), "map[]", int64(0)
			for step := range int64(200) {
				failing := random.IntN(8) == 0
				if failing {
					r.Disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
				}
				switch n := random.IntN(16); {
				case n < 4:
					r.complete()
					if r.tx().State == "" {
						r.transact(InitProducer, false, 0)
					} else if r.tx().State != Ongoing && r.transact(AddStreams, false, 0) == OK {
						pending = 0
					}
				case n < 8 && r.transact(AddOffsets, false, step+1) == OK:
					pending = step + 1
				case n >= 8 && n < 12 && r.tx().State == Ongoing:
					if r.transact(EndTransaction, n > 8, 0) == OK && n > 8 && pending > 0 {
						want = fmt.Sprintf("map[1:%d]", pending)
					}
				case failing:
				case n == 12 && r.commit("", -1, 1, -step) == OK:
					want, pending = fmt.Sprintf("map[1:%d]", -step), 0
				case n == 13 && r.tx().State != Ongoing && r.do(Request{Operation: DeleteGroup}).Code == OK:
					want = "map[]"
				case n == 14:
					r.restart()
				}
				r.Disk.Hook(nil)
				if failing {
					time.Sleep(5 * time.Second)
				}
				if got := fmt.Sprint(r.offsets()); got != want {
					r.T.Fatalf("seed %d, step %d: offsets %s, want %s", seed, step, got, want)
				}
			}
		})
	}
}
