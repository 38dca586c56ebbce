package dedup

import (
	"fmt"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// A recorder is a Backend without limits that keeps all records.
type recorder struct{ records []string }

func (r *recorder) Write(body []byte) uint64 {
	r.records = append(r.records, fmt.Sprintf("%x", body))
	return uint64(100 * len(r.records))
}

func (*recorder) Last() uint64             { return 0 }
func (*recorder) Settle(uint64)            {}
func (*recorder) Failed(uint64)            {}
func (*recorder) Track(int64)              {}
func (*recorder) MayTrack(_, _ int64) bool { return true }
func (*recorder) Report(string, Limit)     {}

// The expected bytes are the format of existing logs.
func TestRecordFormat(t *testing.T) {
	var log recorder
	st := NewStore(&log)
	st.Attachment = func() []byte { return []byte{0xbb} }
	st.Prepare(0)
	rule := &Rule{Size: 9}
	header := IDs{has: byWindow, header: knownID{Digest{1, 2}, 127}}
	sequence := func(n uint64) *IDs { return &IDs{has: bySequence, producer: Digest{3, 4}, sequence: n} }
	st.Add(0, &header, rule, 101, true)
	st.Add(0, sequence(5), rule, 102, true)
	st.Add(0, sequence(6), rule, 103, true)
	st.Refuse(sequence(8), true)
	st.SetRemaining(7, "q", true)
	st.Attach([]byte{0xaa}, true)
	st.EndBatch(0, true)
	st.Committed(150, true)
	if got := st.Covered(150); got != 100 {
		t.Errorf("the ids are durable up to %d before their record is", got)
	}
	st.Undo(&header, 101)
	st.EndBatch(0, true)

	const id, producer = "00000000000000010000000000000002", "00000000000000030000000000000004"
	const common = "04" + producer + "0501" + "05" + producer + "0800" + "06070171"
	want := []string{
		"01" + "0701bb",
		"020009" + "03" + id + "7f" + common + "0701aa",
		"01" + common + "0701bb",
	}
	if !slices.Equal(log.records, want) {
		t.Errorf("got  %v\nwant %v", log.records, want)
	}
}

// The key was written by a version without typed annotations.
func TestProducerKeyIsStable(t *testing.T) {
	m := amqp.Compose("x", "k", &amqp.Properties{}, nil)
	defer m.Release(1)
	m.SetUser(amqp.NewUserID("ann"))
	user, _ := m.User()
	stored := Digest{0x506b679e7540e19c, 0xee8084bc83349c06}
	if got := new(producerKeys).key(user, DigestOf([]byte("p"))); got != stored {
		t.Errorf("the producer's key is %#x, and changelogs have %#x", got, stored)
	}
}

// Each message gets its own id, whether the messages are read in the order of Prefetch or not.
func TestPrefetch(t *testing.T) {
	var messages []*amqp.Message
	names := []string{"a", "", "b"}
	for _, name := range names {
		headers := amqp.Table{{Name: amqp.DeduplicationHeader, Value: name}}
		m := amqp.Compose("", "q", &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}, nil)
		defer m.Release(1)
		messages = append(messages, m)
	}
	st := NewStore(new(recorder))
	st.AddTentative(0, Digest{}, 0, 1, 1)
	st.Prefetch(messages)
	for _, i := range []int{2, 0, 0, 1, 2, 2} {
		id, ok := st.Parser.HeaderID(messages[i])
		if ok != (names[i] != "") || ok && id != DigestOf([]byte(names[i])) {
			t.Errorf("message %d has the id %v, %v", i, id, ok)
		}
	}
}
