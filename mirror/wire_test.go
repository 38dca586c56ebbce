package mirror

import (
	"encoding/hex"
	"reflect"
	"testing"
)

// Messages with all fields that their kind has, and their bytes: nodes of different versions understand each other.
var someMessages = []struct {
	m    Message
	want string
}{
	{Message{Kind: Handshake, Epoch: 3, Round: 4, Committed: 9, Watermark: 7, Version: 300, Last: 12,
		Lossy: 2, Rebuild: true, Runs: []Run{{1, 1}, {3, 11}}},
		"204d03040907ac020c0202020101030b"},
	{Message{Kind: Handshake, Epoch: 3, Round: 4, Version: 5, Last: 12, Runs: []Run{{1, 1}},
		Divergence: &Divergence{Node: 2, Run: Run{2, 7}, Last: 10, Epoch: 3, Sole: true}},
		"204d03040000050c0004010101" + "02070a020301"},
	{Message{Kind: Handshake, Epoch: 3, Round: 4, Version: 5, Last: 12, Runs: []Run{{1, 1}}, Damaged: true},
		"204d03040000050c0001010101" + "0000"},
	{Message{Kind: Match, Epoch: 3, Round: 4, Last: 12, Stored: 10, Watermark: 7}, "214d03040c0a07"},
	{Message{Kind: Ship, Epoch: 3, Round: 4, Committed: 9, Watermark: 7, Prev: 12, Last: 1 << 40, Of: 2},
		"224d030409070c80808080802002"},
	{Message{Kind: Keep, Epoch: 3, Round: 4, Committed: 9, Watermark: 7, Last: 12,
		Ranges: []Range{{From: 1, To: 1}, {From: 5, To: 12}},
		Counts: []DeliveryCount{{5, 1}}},
		"234d030409070c0201000507010501"},
	{Message{Kind: Settle, Epoch: 3, Round: 4, Committed: 9, Watermark: 7, Ranges: []Range{{From: 2, To: 3}},
		Counts: []DeliveryCount{{4, 300}, {1, 0}}},
		"244d030409070102010204ac020100"},
	{Message{Kind: Watermark, Epoch: 3, Round: 4, Watermark: 700}, "254d0304bc05"},
	{Message{Kind: WatermarkAck, Epoch: 3, Round: 4, Watermark: 700}, "264d0304bc05"},
	{Message{Kind: Ack, Epoch: 3, Round: 4, Stored: 12, Watermark: 7}, "274d03040c07"},
	{Message{Kind: Resync, Epoch: 3, Round: 4}, "284d0304"},
	{Message{Kind: Fenced, Epoch: 4}, "294d0400"},
	{Message{Kind: Ahead, Epoch: 3, Round: 4, Last: 12}, "2a4d03040c"},
}

var (
	someDecision = Decision{
		Version: 7, Epoch: 2, Leader: Member{1, 2}, Targets: []NodeID{1, 3},
		InSync: []Member{{1, 2}}, Eligible: []Member{{3, 1}},
		Partial: []Copy{{4, 5, 6}}, Served: 6, CanConfirm: true, Replicated: true,
		Policy: &Policy{Mode: Nodes, Nodes: []NodeID{1, 3}, Min: 2, Manual: true, PromoteStale: true},
	}
	someRequest = Request{From: Member{1, 2}, Epoch: 2, Version: 7, InSync: []Member{{1, 2}, {3, 1}}, HandOver: true,
		To: 3}
)

const (
	decisionBytes = "07020102020103010102010301190601040506" + "0000" + "030002020103" + "0a"
	oldDecision   = "0702010202010301010201030109" + "030002020103" + "0a" // of a snapshot without copies
	requestBytes  = "0102020703010201020301"

	skippingDecision  = "07020102020103010102010301990601040506" + "0205" + "0000" + "030002020103" + "0a"
	divergentDecision = "07020102020103010102010301190601040506" + "010103010a010202" + "030002020103" + "0a"
	comparingRequest  = "0102020703210201020301" + "04"
	skippingRequest   = "0102020703110201020301" + "0205"
)

func fromHex(t testing.TB, s string) []byte {
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func parseDecision(b []byte) (d *Decision, rest []byte, err error) {
	c := reader(b)
	d = new(Decision)
	d.code(&c)
	return d, c.in.Rest, c.err()
}

// All is written as other versions write it, and read back the same. The bytes that follow are left alone.
func TestWire(t *testing.T) {
	check := func(name string, written []byte, want string, got, wanted any, rest []byte, err error) {
		t.Helper()
		if hex.EncodeToString(written) != want {
			t.Errorf("%s: %x, want %s", name, written, want)
		}
		if err != nil || !reflect.DeepEqual(got, wanted) || string(rest) != "rest" {
			t.Errorf("%s: read %+v, %q, %v, want %+v", name, got, rest, err, wanted)
		}
	}
	for _, tt := range someMessages {
		id, got, rest, err := ParseMessage(append(fromHex(t, tt.want), "rest"...))
		check(tt.m.Kind.String(), AppendMessage(nil, 77, &tt.m), tt.want, got, tt.m, rest, err)
		if id != 77 {
			t.Errorf("%v: queue %d, want 77", tt.m.Kind, id)
		}
	}
	d, rest, err := parseDecision(append(fromHex(t, decisionBytes), "rest"...))
	check("decision", someDecision.append(nil), decisionBytes, *d, someDecision, rest, err)
	old := someDecision
	old.Partial, old.Served = nil, old.Version
	c := reader(append(fromHex(t, oldDecision), "rest"...))
	c.unversioned, d = true, new(Decision)
	d.code(&c)
	check("old decision", nil, "", *d, old, c.in.Rest, c.err())
	divergent := someDecision
	divergent.Merged, divergent.Divergences = 1,
		[]Divergence{{Node: 3, Run: Run{1, 1}, Last: 10, Epoch: 2, Rebuild: true}}
	d, rest, err = parseDecision(append(fromHex(t, divergentDecision), "rest"...))
	check("decision with a divergence", divergent.append(nil), divergentDecision, *d, divergent, rest, err)
	r, rest, err := ParseRequest(append(fromHex(t, requestBytes), "rest"...))
	check("request", AppendRequest(nil, &someRequest), requestBytes, r, someRequest, rest, err)

	comparing := someRequest
	comparing.Compared = 4
	r, rest, err = ParseRequest(append(fromHex(t, comparingRequest), "rest"...))
	check("request with a compared copy", AppendRequest(nil, &comparing), comparingRequest, r, comparing, rest, err)

	skipping, asking := someDecision, someRequest
	skipping.Skipped, asking.Skipped = Epochs{2, 5}, Epochs{2, 5}
	d, rest, err = parseDecision(append(fromHex(t, skippingDecision), "rest"...))
	check("decision with skipped epochs", skipping.append(nil), skippingDecision, *d, skipping, rest, err)
	r, rest, err = ParseRequest(append(fromHex(t, skippingRequest), "rest"...))
	check("request with skipped epochs", AppendRequest(nil, &asking), skippingRequest, r, asking, rest, err)
}

// Parsing any bytes neither panics nor takes much memory; all that it accepts is written and parsed the same again.
func FuzzWire(f *testing.F) {
	for _, tt := range someMessages {
		f.Add(fromHex(f, tt.want))
	}
	f.Add(fromHex(f, decisionBytes))
	f.Add(fromHex(f, requestBytes))
	f.Fuzz(func(t *testing.T, b []byte) {
		if id, m, _, err := ParseMessage(b); err == nil {
			if id2, again, _, err := ParseMessage(AppendMessage(nil, id, &m)); err != nil || id2 != id ||
				!reflect.DeepEqual(again, m) {
				t.Errorf("%+v became %+v, %v", m, again, err)
			}
		}
		if d, _, err := parseDecision(b); err == nil {
			if again, _, err := parseDecision(d.append(nil)); err != nil || !reflect.DeepEqual(again, d) {
				t.Errorf("%+v became %+v, %v", d, again, err)
			}
		}
		if r, _, err := ParseRequest(b); err == nil {
			if again, _, err := ParseRequest(AppendRequest(nil, &r)); err != nil || !reflect.DeepEqual(again, r) {
				t.Errorf("%+v became %+v, %v", r, again, err)
			}
		}
	})
}
