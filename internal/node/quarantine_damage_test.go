package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// logSays checks that the node's log has a line that matches a pattern.
func logSays(t *testing.T, n *Node, pattern string) {
	t.Helper()
	if log := strings.Join(n.logs.Tail(200), "\n"); !regexp.MustCompile(pattern).MatchString(log) {
		t.Errorf("the log does not say %q:\n%s", pattern, log)
	}
}

// withUnreadable returns the records of the messages a and c, and an unreadable one between them.
func withUnreadable() []store.Message {
	records := recordsWith("a", "b", "c")
	records[1].Err = store.ErrDamaged
	store.MarkLost(records)
	return records
}

// A copy of a queue is deleted after its salvage, so the records that the salvage cannot read are given up.
func TestUnreadableRecordIsReportedBySalvage(t *testing.T) {
	bubble.Run(t, testUnreadableRecordIsReportedBySalvage)
}

func testUnreadableRecordIsReportedBySalvage(t *testing.T) {
	cfg := settings(t)
	clustered(cfg) // a single node does not know its queues by their numbers
	n := start(t, cfg)
	q := declared(t, n, "orders")
	must(t, n.broker.Quarantine(q.Number(), once(withUnreadable())))
	quarantines(t, n, "queue orders 2")
	logSays(t, n, `\[error\].* messages may be lost.* queue=orders vhost=/ messages_at_most=1`)
}

// The same holds for the overflow files of a RAM node. A message counts once, although it may be copied twice.
func TestUnreadableRecordIsReportedBySave(t *testing.T) {
	bubble.Run(t, testUnreadableRecordIsReportedBySave)
}

func testUnreadableRecordIsReportedBySave(t *testing.T) {
	n := start(t, settings(t))
	must(t, new(declared(t, n, "unshared").NewSave()).Unmirrored(once(withUnreadable())))
	logSays(t, n, `\[error\].* messages lost.* queue=unshared vhost=/ messages=1`)

	q := declared(t, n, "shared")
	s := q.NewSave()
	for range 2 { // the second save finds messages in the log
		before := n.incidents.Totals().Lost
		must(t, s.Mirrored(func(after uint64) func() ([]store.Message, error) {
			records := append([]store.Message{firstMark(1)}, withUnreadable()...)
			for i := range records {
				records[i].Seq = after + 1 + uint64(i)
			}
			return once(records)
		}))
		if lost := n.incidents.Totals().Lost - before; lost != 1 {
			t.Errorf("%d messages are reported, want 1", lost)
		}
	}
	logSays(t, n, `\[error\].* messages lost.* queue=shared vhost=/ messages=1`)
}

// firstMark returns the mark of a run that begins with the entry first.
func firstMark(first int64) store.Message {
	return store.Message{Kind: store.KindMark, ID: store.EntryID{Epoch: 1, Index: uint64(first)}}
}

// The size of a mark's record in the message log, and the place of its body: the kind, the epoch and the index.
const markBytes, markBody, markFlag = 56, 40, 0x20

// damagingMarks passes the records of the marks to damage, which reports whether it has changed one. It also damages
// the footers of their files, which have copies of the marks.
func damagingMarks(damage func(record []byte, epoch uint32) bool) func(dir string) error {
	return func(dir string) error {
		names, _ := filepath.Glob(filepath.Join(dir, "messages", "*.log"))
		result := errors.New("no mark is damaged")
		for _, name := range names {
			data, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			changed := false
			for at := 0; at+markBytes <= len(data); at += 8 {
				r := data[at : at+markBytes]
				if binary.LittleEndian.Uint32(r[8:]) == 13 && r[markBody-1] == markFlag {
					changed = damage(r, binary.LittleEndian.Uint32(r[markBody+1:])) || changed
				}
			}
			if changed {
				data[4096] ^= 1
				result = os.WriteFile(name, data, 0o600)
				if result != nil {
					break
				}
			}
		}
		return result
	}
}

// Behind a lost mark the entries seem to have higher indexes, so that the next mark seems to truncate the last one. The
// entries that other marks truncate stay away.
func TestQuarantineWithLostMark(t *testing.T) {
	long.SkipIfShort(t)
	t.Parallel()
	ways := map[string]func([]byte){
		"damaged": func(r []byte) { r[markBody] ^= 1 },
		"missing": func(r []byte) { clear(r) },
	}
	for way, damage := range ways {
		for lost, want := range map[uint32][]string{1: {"a", "x", "b", "c", "d"}, 3: {"a", "b", "c", "y", "d"}} {
			bubble.Subtest(t, fmt.Sprint(way, " ", lost), func(t *testing.T) {
				var records []store.Message
				for i, bodies := range [][]string{{"a", "x"}, {"b"}, {"c", "y"}, {"d"}} { // x and y are truncated
					mark := firstMark(int64(i + 1))
					mark.ID.Epoch = uint32(i + 1)
					records = append(append(records, mark), recordsWith(bodies...)...)
				}
				for i := range records {
					records[i].Seq = uint64(i + 1)
				}
				s := newRestartable(t)
				must(t, new(declared(t, s.Node, "orders").NewSave()).Mirrored(
					func(uint64) func() ([]store.Message, error) { return once(records) }))
				s.stop()
				must(t, damagingMarks(func(r []byte, epoch uint32) bool {
					if epoch == lost {
						damage(r)
					}
					return epoch == lost
				})(s.cfg.DataDir), os.Remove(filepath.Join(s.cfg.DataDir, consensus.Folder, "MANIFEST")))
				_, err := Start(t.Context(), bubble.Machine(t), s.cfg, logging.New())
				fails(t, err, "move it away")
				s.restart(removing(consensus.Folder))
				quarantines(t, s.Node, "queue orders 5")
				s.restart() // no start may forget the fault
				quarantines(t, s.Node, "queue orders 5")
				deposit(t, s.Node, "orders", nil)
				holds(t, s.Node, "orders", want...)
			})
		}
	}
}

// chunkWith returns the record of a stream's chunk with one message.
func chunkWith(offset uint64, body string) store.Message {
	m := amqp.Compose("", "events", &amqp.Properties{}, []byte(body))
	defer m.Release(1)
	h := chunk.Header{Format: chunk.AMQP091, Offset: offset, Count: 1, Time: time.Now().UnixMilli()}
	head := chunk.AppendHeader(nil, &h, nil)
	trailer := chunk.AppendTrailer(nil, head, new(chunk.Trailer))
	entries := chunk.AppendEntry(nil, m)
	buf := amqp.TightBuffer(len(entries))
	return store.Message{Address: head, Props: trailer, Body: append(buf.Bytes()[:0], entries...), Memory: buf}
}

// saveTruncatedStream writes the log of the stream events, whose second mark truncates x. The entries imply that mark.
func saveTruncatedStream(t *testing.T, stream *broker.Queue) {
	records := []store.Message{
		firstMark(1), chunkWith(0, "a"), chunkWith(1, "x"), firstMark(2), chunkWith(1, "b"), chunkWith(2, "c"),
	}
	for i := range records {
		records[i].Seq = uint64(i + 1)
		records[i].ID = store.EntryID{Epoch: 1, Index: []uint64{1, 1, 2, 2, 2, 3}[i]}
	}
	must(t, new(stream.NewSave()).Mirrored(func(uint64) func() ([]store.Message, error) { return once(records) }))
}

var clearingSecondMark = damagingMarks(func(r []byte, _ uint32) bool {
	second := r[markBody+5] == 2 // the index
	if second {
		clear(r)
	}
	return second
})

func TestQuarantineOfStreamWithLostMark(t *testing.T) {
	bubble.Run(t, testQuarantineOfStreamWithLostMark)
}

func testQuarantineOfStreamWithLostMark(t *testing.T) {
	long.SkipIfShort(t)
	s := newRestartable(t)
	saveTruncatedStream(t, declaredWith(t, s.Node, "events", asStream))
	s.restart(removing(consensus.Folder), clearingSecondMark)
	deposit(t, s.Node, "events", asStream)
	awaitQuarantined(t, s.Node, 0)
	holds(t, s.Node, "events", "a", "x", "b", "c")
}

// The same damage hits the last copy of a stream that the definitions know.
func TestLastCopyOfStreamWithLostMark(t *testing.T) {
	bubble.Run(t, testLastCopyOfStreamWithLostMark)
}

func testLastCopyOfStreamWithLostMark(t *testing.T) {
	needsClusters(t)
	s := &restartable{t: t, cfg: settings(t)}
	clustered(s.cfg)
	s.Node, s.stop = begin(t, s.cfg)
	// A stream that once had to wait for mirrors keeps marks in its log for good.
	const policy = "/api/policies/%2F/two"
	stream := declaredWith(t, s.Node, "events", asStream)
	operateWith(t, s.Node, "PUT", policy, `{"pattern": "", "definition": {"min-in-sync": 2}}`)
	operate(t, s.Node, "DELETE", policy)
	time.Sleep(time.Minute) // or the replica may take the log back while the test writes to it
	saveTruncatedStream(t, stream)
	s.restart(clearingSecondMark)
	holdsBesides(t, s.Node, "events", chunk.MaxCount, "a", "b", "c")
	s.restart()
	deposit(t, s.Node, "events", asStream, "d")
	holdsBesides(t, s.Node, "events", chunk.MaxCount, "a", "b", "c", "d")
}

// Without the marks, the index of the acknowledged d is the number of another message. So d has to come again.
func TestQuarantineOfKeptMessagesWithLostMarks(t *testing.T) {
	bubble.Run(t, testQuarantineOfKeptMessagesWithLostMarks)
}

func testQuarantineOfKeptMessagesWithLostMarks(t *testing.T) {
	nodes, _ := withKeptMessage(t, "d")
	must(t, damagingMarks(func(r []byte, _ uint32) bool {
		r[markBody] ^= 1
		return true
	})(nodes[0].Settings().DataDir))
	s := withoutDefinitions(t, nodes[0], false)
	s.restart()
	quarantines(t, s.Node, "queue orders 4")
	deposit(t, s.Node, "orders", keepsAcked)
	awaitQuarantined(t, s.Node, 0)
	holds(t, s.Node, "orders", "a", "b", "c", "d")
}
