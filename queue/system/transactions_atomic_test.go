package system

import (
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/rpc"
)

// runTxScript runs a script: see TestTransactions.
func runTxScript(t *testing.T, script string) {
	synctest.Test(t, func(t *testing.T) {
		r := newTxRig(t)
		defer r.end()
		r.Play(script, r.do)
	})
}

// doAtomic carries out a word for an atomic commit, whose id is the first letter of arg. The rest of arg is the number
// of messages for the verb "atomic", which commits.
func (r *txRig) doAtomic(verb, arg string) {
	name, answer := TransactionName{r.user, arg[:1], true}, r.Answer(verb)
	var m *amqp.Message
	switch verb {
	case "part":
		original := amqp.Compose("", "to", &amqp.Properties{Flags: amqp.FlagReplyTo, ReplyTo: "ask"}, []byte(arg))
		defer original.Release(1)
		r.messages["part "+arg] = NewAtomicPart(original, name)
		r.Queue.Submit([]queue.Event{queue.Publish(r.messages["part "+arg], r.Answer(arg), 1)})
		return
	case "part-again":
		again := rpc.Message{Kind: rpc.Put, Flags: rpc.Again, Number: 1, Message: r.messages["part "+arg]}
		queue.NewPeer(r.Queue, r.Answer(arg)).Receive(1, []rpc.Message{{Kind: rpc.Open}, again}, func() {}).Run()
		return
	case "atomic":
		n, _ := strconv.Atoi(arg[1:])
		m = NewAtomicCommit(name, n)
	case "abort":
		m = NewDecision(Decision{TransactionName: name})
	case "end":
		m = NewAtomicEnd(name)
	}
	r.Queue.Submit([]queue.Event{queue.Publish(m, answer, 1)})
	m.Release(1)
}

func TestAtomicCommits(t *testing.T) {
	for name, script := range map[string]string{
		"the end is confirmed when the queues have all, and leaves nothing behind": `
			part:A1 part:A2 sync > +A1 +A2 | atomic:A2 get > | sync end:A > +atomic |
			sync-queue get log > +end A1 A2 log:0 | atomic:A2 > -atomic:unknown`,
		"a rollback leaves nothing behind": `
			part:A1 abort:A end:A sync get log > +end +A1 +abort log:0`,
		"a client's transaction with the same id is another": `
			part:A1 sync commit:A > +A1 -commit:unknown | prep:A2 rollback:A sync > +A2 +rollback |
			atomic:A1 sync sync-queue get > +atomic A1`,
		"without a decision it is rolled back in silence": `
			part:A1 sync wait:19999 part:A2 sync wait:19999 sync log > +A1 +A2 log:2 |
			wait:2 sync answer get log > log:1 | atomic:A2 > -atomic:rolled-back | wait:320001 log > log:0`,
		"also after a crash": `
			part:A1 part:A2 sync restart wait:20001 sync answer get log > +A1 +A2 log:1`,
		"a rollback that fails is repeated": `
			part:A1 sync wait:20001 fail wait:20001 sync atomic:A1 > +A1 -atomic:rolled-back`,
		"a commit that lacks a message rolls back": `
			part:A1 sync atomic:A2 > +A1 | sync get > -atomic:rolled-back`,
		"the next leader takes the decision, and a repeated message counts once": `
			part:A1 part:A2 sync restart part-again:A2 > +A1 +A2 +A2 | atomic:A2 sync sync-queue get > +atomic A1 A2`,
		"a decision that has failed can be repeated": `
			part:A1 sync atomic:A1 fail get > +A1 -atomic | atomic:A1 sync sync-queue get > +atomic A1`,
		"a decision is remembered until its end, or for minutes": `
			part:A1 sync atomic:A1 sync sync-queue get > +A1 +atomic A1 | restart atomic:A1 > +atomic |
			wait:300000 atomic:A1 sync-queue get > +atomic | wait:20001 log > log:0`,
		"a queue that is down holds up the end for a while, and gets its messages later": `
			down:other part:A1 sync atomic:A1 sync sync-queue end:A get > +A1 +atomic A1 | wait:20001 > +end |
			wait:400000 up wait:2000 sync get-other get > A1 | sync log > log:0`,
	} {
		t.Run(name, func(t *testing.T) { runTxScript(t, script) })
	}
}
