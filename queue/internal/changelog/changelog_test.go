package changelog

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/fakelog"
)

// A rig is a State, which is a text that grows, and its Target. A snapshot begins with "=".
type rig struct {
	Log
	*testing.T
	log         *fakelog.Log
	text, delta string
	lost        []uint64
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, log: fakelog.New(t)}
	r.log.Prompt = true
	return r
}

func (r *rig) Changes(_ int64, snapshot bool) []byte {
	body := r.delta
	if snapshot {
		body = "=" + r.text
	}
	r.delta = ""
	return []byte(body)
}

func (r *rig) Replay(_ int64, body []byte) {
	text, snapshot := strings.CutPrefix(string(body), "=")
	if snapshot {
		r.text = ""
	}
	r.text += text
}

func (r *rig) Write(body []byte) uint64 {
	seq := r.log.Last() + 1
	r.log.Message(&store.Message{Seq: seq, Kind: store.KindDedup, Body: body, Memory: amqp.NewBuffer(1)})
	return seq
}

func (r *rig) Settle(seq uint64) { r.log.Settle(seq, seq) }

func (r *rig) Failed(seq uint64) {
	r.lost = append(r.lost, seq)
	r.log.Settle(seq, seq)
}

// change appends a record for each word.
func (r *rig) change(words ...string) {
	for _, word := range words {
		r.text, r.delta = r.text+word, word
		r.Append(0, r, r)
	}
}

func (r *rig) want(what string, got any, want string) {
	r.Helper()
	if fmt.Sprint(got) != want {
		r.Errorf("%s: %v, want %s", what, got, want)
	}
}

func TestOnlyCommittedSnapshotsReplaceRecords(t *testing.T) {
	r := newRig(t)
	r.change("a", "b")
	r.RequestSnapshot()
	r.change("c", "d")
	r.Committed(2, nil, r)
	r.want("before the snapshot is committed", r.log.Bodies(), "=a b =abc d")
	r.Committed(3, nil, r)
	r.want("afterwards", r.log.Bodies(), "=abc d")
	r.want("tracked", []any{r.Records(), r.Bytes(), r.Has(2), r.Has(4), r.Uncommitted()},
		"[[{3 4} {4 1}] 5 false true 1]")
	r.SettleAll(r)
	r.want("in the end", r.log.Bodies(), "")
}

func TestSnapshotFollowsFailedRecord(t *testing.T) {
	r := newRig(t)
	var outcomes []error
	await := func() { r.Await(func(err error) { outcomes = append(outcomes, err) }) }
	await()
	r.change("a")
	await()
	r.change("b")
	r.want("failed", []bool{r.Committed(1, nil, r), r.Committed(2, errors.New("full"), r)}, "[false true]")
	await()
	r.change("c")
	await()
	r.Abort(errors.New("aborted"))
	r.want("records", []any{r.log.Bodies(), r.lost}, "[=a =abc [2]]")
	r.want("outcomes", outcomes, "[<nil> full aborted aborted]")
}

func TestSnapshotFollowsSkippedRecord(t *testing.T) {
	r := newRig(t)
	r.change("a")
	var outdated []bool
	r.Await(func(error) { outdated = append(outdated, r.SnapshotRequested()) })
	r.text += "b"
	r.Skip(0, r)
	r.change("c")
	r.want("records", []any{r.log.Bodies(), outdated}, "[=a =abc [false]]")
}

func TestRecordsAreBounded(t *testing.T) {
	r := newRig(t)
	const most = SnapshotMin/RecordOverhead + 2
	for range 2 * most {
		r.change("a")
		r.Committed(r.log.Last(), nil, r)
		if len(r.Records()) > most {
			t.Fatalf("%d records are live", len(r.Records()))
		}
	}
}

func TestCover(t *testing.T) {
	r := newRig(t)
	firsts := func() []uint64 { return []uint64{r.FirstUncommitted(), r.FirstUnwritten()} }
	r.change("a")
	r.Cover(7)
	r.Cover(8)
	r.want("before the record", firsts(), "[0 7]")
	r.change("b")
	r.Cover(9)
	r.want("before its outcome", firsts(), "[7 9]")
	r.Committed(2, nil, r)
	r.want("afterwards", firsts(), "[0 9]")
}

// Loading takes several reads, skips a damaged record, and leaves the records of another kind to their owner.
func TestLoad(t *testing.T) {
	r := newRig(t)
	r.change("a", "b", "c", "d", "e")
	r.log.Live[4].Kind, r.log.ReadMax = store.KindProgress, 2
	next, found := newRig(t), r.log.Recovered()
	r.log.Live[1].Kind = store.KindLoss
	ReplayInto(0, next, r.log, next.Load(r.log, store.KindDedup, &found))
	r.want("loaded", []any{next.text, len(next.Records())}, "[acd 4]")
	r.want("left", []any{found.Messages, found.Bytes, Listed(&found, store.KindDedup), len(found.Timed)},
		"[1 1 false 1]")
}
