package replica

import (
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

func TestDelayOfFrames(t *testing.T) {
	const ms = time.Millisecond
	settle := mirror.Message{Kind: mirror.Settle, Ranges: []mirror.Range{{From: 1, To: 2}}}
	counts := mirror.Message{Kind: mirror.Settle, Counts: []mirror.DeliveryCount{{Entry: 1, Count: 1}}}
	ship := mirror.Message{Kind: mirror.Ship, Last: 2}
	for _, tt := range []struct {
		name        string
		m           mirror.Message
		mayWait     []bool // for each entry
		unawaited   bool   // the entries that may wait
		stream      bool
		commitDelay time.Duration
		want        time.Duration
	}{
		{name: "settlements", m: settle, want: unawaitedDelay},
		{name: "settlements with a longer commit delay", m: settle, commitDelay: 9 * ms, want: 9 * ms},
		{name: "the commit index of a stream", m: settle, stream: true},
		{name: "delivery counts", m: counts},
		{name: "entries without a commit delay", m: ship, mayWait: []bool{true, true}},
		{name: "entries that may wait", m: ship, mayWait: []bool{true, true}, commitDelay: 3 * ms, want: 3 * ms},
		{name: "an awaited entry", m: ship, mayWait: []bool{false, true}, commitDelay: 3 * ms},
		{name: "unawaited entries", m: ship, mayWait: []bool{true, true}, unawaited: true, want: unawaitedDelay},
		{name: "an awaited entry among unawaited ones", m: ship, mayWait: []bool{true, false}, unawaited: true},
		{name: "an acknowledgement", m: mirror.Message{Kind: mirror.Ack}, commitDelay: 3 * ms},
	} {
		p := replica{
			r:        &Replicas{opt: Options{CommitDelay: tt.commitDelay}},
			decision: &mirror.Decision{Policy: &mirror.Policy{Stream: tt.stream}},
		}
		var entries []store.Message
		for i, waits := range tt.mayWait {
			m := store.Message{Seq: uint64(i + 1), MayWait: waits, Unawaited: waits && tt.unawaited}
			entries = append(entries, m)
		}
		var sent payload
		if entries != nil {
			sent = encode(0, entries)
		}
		if got := p.delay(&tt.m, sent); got != tt.want {
			t.Errorf("%s: the delay is %v, want %v", tt.name, got, tt.want)
		}
		received, err := parseEntries(nil, sent.b, nil, 0, 2)
		for i, waits := range tt.mayWait {
			if err != nil || received[i].MayWait != waits {
				t.Errorf("%s: the mirror gets %+v, %v", tt.name, received, err)
			}
		}
		sent.release()
	}
}
