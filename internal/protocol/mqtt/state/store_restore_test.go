package state

import (
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/queue/queuetest"
)

// An entry from a quarantine is committed while a client's write is not.
func TestRewriteWaitsForUncommittedWrites(t *testing.T) {
	runStore(t, func(r *storeRig) {
		r.run("declare 1; put 1 a old; hold")
		r.write(write{Operation: opPutEntry, Session: sessionRef{"q", 7, 99}, Key: "x", Value: []byte("1")}, false)
		r.run("!put 1 a new")
		r.log.Handler.Durable(2)
		synctest.Wait()
		r.run("commit -> ok; entries 1 -> x=1 a=new")
	})
}

func TestRewriteOfAnEarlierLeaderIsRefused(t *testing.T) {
	runStore(t, func(r *storeRig) {
		r.run("put 1 a old; put 1 b old; declare 2; hold; restore")
		earlier := r.q
		earlier.Follow(nil)
		r.log.Eager, r.log.Safe = true, r.log.Newest
		r.open()
		r.run("!put 2 a new -> ok; !delete 2 b -> ok")
		r.q.Follow(nil)
		r.q.Stop()
		r.q = earlier
		earlier.Lead(queuetest.Recovering(r.log))
		synctest.Wait()
		r.run("entries 2 -> a=new")
	})
}
