package sim

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/needs"
)

var rules = flag.Bool("rules", false, "take out each rule of the table of mutants, and see a seed fail")

// mutants each take one rule out of Warren, by replacing a text that occurs once in a file. In the new text, OLD stands
// for the old text, and MUTANT is true while this mutant is tried. So one build has all mutants. with is as in newPlan.
var mutants = []struct{ rule, with, file, old, new string }{
	// Disks that lose stored data.
	{"an unreadable entry is fetched before the queue sees it", "3,queues,rot,kill",
		"mirror/replica/replicatedlog.go", "if err != nil {\n\t\t\tdone(list, err)",
		"if MUTANT || err != nil {\n\t\t\tdone(list, err)"},
	{"a mirror is not fed a hole", "3,queues,rot,kill,cut",
		"mirror/replica/send.go", "p.repairRead(list, func() {",
		"if MUTANT { p.post(event{kind: readDone, sendQueue: sq, list: list}); return }; OLD"},
	{"a new leader fetches the entries whose times are unreadable", "3,delays,deduplication,reads,move",
		"internal/store/times.go", "if damaged {", "if !MUTANT && damaged {"},
	{"a copy that misses records is not believed", "3,queues,lose,flip,kill",
		"mirror/replica/locallog.go", "if len(missing) > 0 && !alone {", "if !MUTANT && len(missing) > 0 && !alone {"},
	{"a copy is proved before it leads", "3,queues,streams,older",
		"mirror/table.go", "closed := info.Unchecked ||", "closed := MUTANT || info.Unchecked ||"},
	{"an absent file counts as a fault", "3,queues,lose,kill",
		"internal/store/missing.go", "if !there[id] {", "if !MUTANT && !there[id] {"},
	{"missing numbers survive a restart", "3,queues,lose,stop,cut",
		"internal/store/missing.go", "if len(st.missing) > 0 {", "if !MUTANT && len(st.missing) > 0 {"},
	{"a damaged store proves no clean close", "3,queues,lose,stop",
		"internal/store/recover.go", "if !faulty {", "if MUTANT || !faulty {"},

	// Deduplication.
	{"ids are read from the log", "deduplication,kill",
		"queue/dedup/store.go", "changelog.ReplayInto(",
		"if MUTANT { seqs = nil }; OLD"},
	{"records are no messages", "deduplication,kill",
		"queue/cold.go", "s.dedup.detachRecords(l.cold, first)",
		"if !MUTANT { OLD }"},
	{"a repeat waits for its first copy", "deduplication,writes,slow,cut,power",
		"queue/dedup.go", "if d.uncommitted == nil {\n\t\td.leaveOut",
		"if MUTANT || d.uncommitted == nil {\n\t\td.leaveOut"},
	{"the ids of a failed message are taken back", "deduplication,writes",
		"queue/dedup.go", "d.Undo(&a.ids, a.seq)", "if !MUTANT { OLD }"},
	{"destinations recognise idempotency keys", "deduplication,kill",
		"queue/dedup/ids.go", "id.has |= byKey", "if !MUTANT { OLD }"},
	{"a repeat waits at the exchange", "deduplication,slow,cut,power",
		"queue/system/exchange.go", "case x.isInFlight(number):", "case !MUTANT && x.isInFlight(number):"},
	{"the exchange takes back the id of a refused message", "deduplication,kill",
		"queue/system/exchange.go", "x.end(now, number, !m.refused,", "x.end(now, number, MUTANT || !m.refused,"},
	{"a leader with a broken disk leaves its entries to the next", "3,deduplication,writes,freeze,move",
		"mirror/group.go", "g.deduplicated &&", "!MUTANT && OLD"},

	// Kafka's transactions.
	{"readers skip aborted records", "exactlyonce,nofaults",
		"queue/stream/visibility.go", "c.Transaction); aborted {", "c.Transaction); aborted && !MUTANT {"},
	{"a new leader knows the open transactions", "exactlyonce,kill",
		"queue/stream/transactions.go", "if t.Offset >= stable {", "if !MUTANT && t.Offset >= stable {"},
	{"a transaction is complete only with all its markers", "3,exactlyonce,kill,freeze",
		"internal/protocol/kafka/groups/producer.go", "return err == nil &&", "return (MUTANT || err == nil) &&"},
	{"the record of a commit brings its offsets back", "exactlyonce,kill",
		"internal/protocol/kafka/groups/transactions.go", "next, restored := *r.Transaction,",
		"if MUTANT { r.Transaction.Offsets = nil }; OLD"},

	// Share groups.
	{"a subscription follows new partitions", "shares,nofaults",
		"internal/broker/subscription_partitions.go", "if o.streams == nil {", "if MUTANT || o.streams == nil {"},
	{"a released record comes again", "shares,cut",
		"internal/protocol/kafka/share_fetch.go", "s.unlock(p, offset, verdicts[how])",
		"if MUTANT { how = ackAccept }; OLD"},

	// RocketMQ.
	{"a send of RocketMQ is answered with its offset", "rocketmq,nofaults",
		"internal/protocol/rocketmq/write.go", "w.stream.Number(), offset", "OLD; if MUTANT { w.offset++ }"},
	{"a delayed message of RocketMQ waits", "rocketmq,nofaults",
		"internal/protocol/rocketmq/send.go", "due = now + n\n", "if !MUTANT { OLD }\n"},
	{"a producer of RocketMQ gets checks", "rocketmq,nofaults",
		"internal/protocol/rocketmq/groups/engine.go", "x.passCheck(m)", "if !MUTANT { OLD }"},
	{"a failed send-back has no answer", "3,rocketmq,kill,cut",
		"internal/protocol/rocketmq/conn.go", "misleads(to, code)", "!MUTANT && OLD"},
	{"a new coordinator knows RocketMQ's offsets", "3,rocketmq,kill",
		"internal/protocol/rocketmq/groups/log.go", "if r.Offset.Number == 0 {", "if MUTANT || r.Offset.Number == 0 {"},
	{"a new coordinator knows RocketMQ's locks", "3,rocketmq,kill",
		"internal/protocol/rocketmq/groups/log.go", "x.recovered[r.Group] = struct{}{}",
		"OLD; if MUTANT && r.Lock != nil { x.Settle(e.Seq); return true }"},

	// Subscriptions and rewinds.
	{"a new leader reads the progress", "subscriptions,kill",
		"queue/subscription_log.go", "if v.recovered {\n",
		"if MUTANT { v.last = v.own.Last() } else OLD"},
	{"the progress has the settled messages alone", "subscriptions,kill",
		"queue/subscription_log.go", "v.recent.Add(from, to)", "if MUTANT { to++ }; OLD"},
	{"the watermark is raised before a delivery", "subscriptions,kill",
		"queue/subscription_log.go", "max(v.delivered, v.watermark)",
		"max(v.delivered, map[bool]uint64{false: v.watermark}[MUTANT])"},
	{"a rewind waits for its record", "rewinds,power",
		"queue/rewind.go", "progress.flushSoon(func(err error) { result <- err })",
		"if MUTANT { progress.changed(now); result <- nil } else { OLD }"},
	{"a rewind is stored as a snapshot", "rewinds,kill",
		"queue/rewind.go", "progress.RequestSnapshot()", "if !MUTANT { OLD }"},
	{"a new leader knows the end of its messages", "3,rewinds,kill",
		"queue/subscription.go", "s.uncommitted.entered = s.seq", "if !MUTANT { OLD }"},
	{"a message holds its key until its retry", "subscriptions,kill",
		"queue/retry.go", "s.order.delay(&it, key)", "if !MUTANT { OLD }"},
	{"a stream is held back for its subscriptions", "subscriptions,kill",
		"queue/stream/retention.go", "released.Next = min(released.Next, stats.Subscription.Stored)",
		"if !MUTANT { OLD }"},
	{"overtaken messages are counted for good", "retention,kill",
		"queue/subscription_log.go", "v.delivered, v.skipped = r.Uvarint(), r.Uvarint()",
		"OLD; if MUTANT { v.skipped = 0 }"},
	{"retained messages stay acknowledged after a failover", "rewinds,kill",
		"queue/retained.go", "ls.acked.Include(&a.periods[i].messages, 0)",
		"if !MUTANT { OLD }"},

	// Transactions.
	{"a rollback is confirmed when it is stored", "transactions,power,writes",
		"queue/system/transactions.go", "t.deciding++",
		"OLD; if MUTANT && decision == dedup.Rollback { x.host.Effects().Confirm(r, 1, true); r = queue.Reply{} }"},
	{"a commit is confirmed when its messages are routed", "1,transactions,reads",
		"queue/system/transactions_records.go", "t.routed < len(t.prepared) && e.Reply.Wanted()",
		"!MUTANT && OLD"},
	{"a contradiction is refused", "transactions,kill",
		"queue/system/transactions.go", "case t.decision != 0 && kind != t.decision:",
		"case !MUTANT && t.decision != 0 && kind != t.decision:"},
	{"a message stays until its queues have it", "transactions,kill,cut",
		"queue/system/transactions_outbound.go", "p := x.routedMessages[seq]",
		"OLD; if MUTANT { x.log.Settle(seq, seq) }"},
	{"queues remember idempotency keys", "transactions,kill",
		"queue/system/transaction.go", "Size: dedup.KeyWindow",
		"Size: map[bool]int{false: dedup.KeyWindow, true: 1}[MUTANT]"},
	{"a checkpoint names the queues that are behind", "transactions,kill,cut",
		"queue/system/transactions_checkpoint.go", "at.before(first)", "MUTANT || OLD"},
	{"a new leader keeps the order of the commits", "transactions,kill,slow",
		"queue/system/transactions_routing.go", "cmp.Compare(a.decisionSeq, b.decisionSeq)",
		"OLD * map[bool]int{false: 1, true: -1}[MUTANT]"},
	{"a check counts when it is delivered", "transactions,kill",
		"queue/system/transactions_checks.go", "m := controlMessage(dedup.Check,",
		"if MUTANT { defer func() { t.checks++ }() }; OLD"},

	// Losses that Warren once had.
	{"an I/O error is no damage", "queues,reads",
		"internal/store/read_error.go", "if errors.Is(err, io.EOF) {", "if MUTANT || errors.Is(err, io.EOF) {"},
	{"a node without a lease routes nothing", "3,routes,cut",
		"internal/broker/lease.go", "s.current = b.KnowsRoutes()", "OLD || MUTANT"},
	{"a stream that stops makes no subscription skip", "5,subscriptions,stop",
		"queue/stream/cluster.go", "info.subscribed && !st.host.Closed()",
		"info.subscribed && (MUTANT || !st.host.Closed())"},
	{"another message under an unreleased packet id is new", "sessions,kill",
		"internal/protocol/mqtt/state/qos2_ids.go", "u.digests[i].digest == digest", "MUTANT || OLD"},
	{"a mirror that is behind finds the prefix", "3,compaction,cut,delay",
		"queue/stream/prefix.go", "case b.lost > 0 || len(b.chunks) == 0:",
		"case MUTANT || b.lost > 0 || len(b.chunks) == 0:"},
	{"a reader that is behind gets the compacted chunk", "3,compaction,cut,delay",
		"queue/stream/prefix.go", "number := min(e.Number, r.to)",
		"if MUTANT && e.Number > r.to { r.done(nil, nil); return }; OLD"},
	{"the CC keys of a prepared message follow a rename", "transactions",
		"internal/broker/transaction.go", "follow(&msg.ExtraKeys[i])", "if !MUTANT { OLD }"},
	{"a queue's name is no key for a compaction", "compaction",
		"queue/stream/compactor.go", "chunk.KeyOf(&e)",
		"func() []byte { if key := OLD; key != nil || !MUTANT { return key }; return e.Address }()"},
	{"a node with a last copy is not forgotten", "3,queues,replace,kill",
		"internal/cluster/consensus/leave.go", "if len(last) == 0 {", "if MUTANT || len(last) == 0 {"},
	{"a leader that moves waits until all nodes have their deliveries", "3,queues,subscriptions,nofaults",
		"queue/handover.go", "pongs = q.state.peers.sendPings()", "if !MUTANT { OLD }"},

	// A node that stays down.
	{"a queue does not wait for its leader's return", "3,queues,nofaults,outage",
		"mirror/table.go", "if slices.Contains(nodes, d.Leader.Node) {",
		"if !MUTANT && slices.Contains(nodes, d.Leader.Node) {"},

	// Planned moves.
	{"a leader that moves confirms first", "3,queues,nofaults",
		"queue/handover.go", "\tq.answerPaused()", "if !MUTANT { OLD }"},
	{"a leader that moves waits for its dead letters and due messages", "3,deadletters,delays,nofaults",
		"queue/handover.go", "q.drainEngine(true)", "if !MUTANT { OLD }"},

	// Wrong answers to a failure that passes.
	{"no CONNACK refuses a client for good", "3,sessions,cut",
		"internal/protocol/mqtt/connect.go", "!c.Transient(err)", "(MUTANT || OLD)"},
	{"a node that is cut off calls no queue missing", "3,routes,cut",
		"internal/protocol/amqp091/frames.go", "e.Code == amqp.NotFound && ch.conn.CutOff()",
		"!MUTANT && OLD"},
	{"a subscription is answered when all nodes have it", "3,visits,cut,freeze",
		"internal/broker/unlogged_propose.go", "if b.Announcer.Await(ctx) != nil {",
		"if MUTANT { b.Announcer.Send() } else OLD"},
	{"no publish overtakes a refused one", "overflow,nofaults",
		"queue/batch.go", "case ev.kind == kindPublish && out.overtakes(",
		"case !MUTANT && ev.kind == kindPublish && out.overtakes("},
}

// mutate returns the texts of the files that have mutants, by their paths from the root.
func mutate(t *testing.T) map[string]string {
	changed := map[string]string{}
	for _, m := range mutants {
		if changed[m.file] == "" {
			text, err := os.ReadFile(filepath.Join(root, m.file))
			must(t, err)
			changed[m.file] = string(text)
		}
		if n := strings.Count(changed[m.file], m.old); n != 1 {
			t.Errorf("%s has %q %d times", m.file, m.old, n)
		}
		mutated := strings.NewReplacer("OLD", m.old, "MUTANT", fmt.Sprintf("(mutant == %q)", m.rule)).Replace(m.new)
		changed[m.file] = strings.Replace(changed[m.file], m.old, mutated, 1)
		dir := filepath.Dir(m.file)
		changed[dir+"/mutant.go"] = "package " + filepath.Base(dir) + `; import "os"; var mutant = os.Getenv("MUTANT")`
	}
	return changed
}

// Each mutant still fits the code. With -rules, one of the seeds must fail with the mutant and pass without it.
func TestMutants(t *testing.T) {
	needs.Protocols(t, needs.MQTT, needs.RocketMQ)
	changed := mutate(t)
	if !*rules {
		return
	}
	s, chosen := build(t, changed), 0
	for _, m := range mutants {
		t.Run(m.rule, func(t *testing.T) {
			chosen++
			t.Parallel()
			for seed := *from; seed < *from+*seeds; seed++ {
				out, passed := s.run(t, seed, m.with, "MUTANT="+m.rule)
				if passed {
					continue
				}
				if _, passed := s.run(t, seed, m.with); !passed {
					t.Errorf("a seed fails without the mutant too: %s", command(seed, m.with))
					continue
				}
				violation, _, _ := strings.Cut(out, "\n")
				t.Logf("seed %d: %s", seed, violation)
				return
			}
			t.Errorf("the mutant survives %d seeds", *seeds)
		})
	}
	if chosen == 0 {
		t.Error("no rule has that name")
	}
}
