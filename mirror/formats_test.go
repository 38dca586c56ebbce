package mirror

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "mirror")
	g.Constants("modes", Single, All, Exactly, Nodes)
	g.Constants("roles", Disk, RAM, Witness)
	g.Constants("message kinds", Handshake, Match, Ship, Keep, Settle, Watermark, WatermarkAck, Ack, Resync, Fenced,
		Ahead)
	g.Skip(LogInfo{Member: Member{Node: 1}}, Node{Leads: 1, Copies: 1})
	runs, ranges, counts := []Run{{21, 22}, {23, 24}}, []Range{{From: 25, To: 27}},
		[]DeliveryCount{{Entry: 28, Count: 29}}
	divergence := Divergence{Node: 2, Run: Run{30, 31}, Last: 32, Epoch: 33, Sole: true, Rebuild: true, Kept: true}
	for _, m := range []Message{
		{Kind: Handshake, Committed: 3, Watermark: 4, Version: 5, Last: 6, Lossy: 7, Damaged: true,
			Rebuild: true, Divergence: &divergence, Runs: runs},
		{Kind: Handshake, Damaged: true, Runs: runs},
		{Kind: Match, Last: 3, Stored: 4, Watermark: 5},
		{Kind: Ship, Committed: 3, Watermark: 4, Prev: 5, Last: 6, Of: 7},
		{Kind: Keep, Committed: 3, Watermark: 4, Last: 5, Ranges: ranges, Counts: counts},
		{Kind: Settle, Committed: 3, Watermark: 4, Ranges: ranges, Counts: counts},
		{Kind: Watermark, Watermark: 3}, {Kind: WatermarkAck, Watermark: 3}, {Kind: Ack, Stored: 3, Watermark: 4},
		{Kind: Resync}, {Kind: Fenced}, {Kind: Ahead, Last: 3},
	} {
		m.Epoch, m.Round = 1, 2
		formats.Check(g, fmt.Sprintf("message %d", m.Kind), m,
			func(m *Message) []byte { return AppendMessage(nil, 300, m) },
			func(b []byte) (Message, error) {
				_, m, _, err := ParseMessage(b)
				return m, err
			})
	}
	one, two, refused := Member{1, 41}, Member{2, 42}, []Refusal{{43, Range{From: 44, To: 45}}}
	for i, r := range []Request{
		{From: one, Epoch: 3, Version: 4, InSync: []Member{two}, HandOver: true, To: 5, Torn: true, Yield: true,
			Compared: 6, Skipped: Epochs{7, 8}, Refused: refused},
		{Compared: 6}, {Refused: refused},
	} {
		formats.Check(g, fmt.Sprint("request ", i), r, func(r *Request) []byte { return AppendRequest(nil, r) },
			func(b []byte) (Request, error) {
				r, _, err := ParseRequest(b)
				return r, err
			})
	}
	formats.Check(g, "log info", LogInfo{Runs: runs, Last: 2, Live: 3, Damaged: true},
		func(p *LogInfo) []byte { return AppendLogInfo(nil, 300, p) },
		func(b []byte) (LogInfo, error) {
			_, p, _, err := ParseLogInfo(b)
			return p, err
		})

	formats.Check(g, "log info of version 12", LogInfo{Runs: runs, Named: true, Stopped: true, Differs: true},
		func(p *LogInfo) []byte { return AppendLogInfo(nil, 300, p) },
		func(b []byte) (LogInfo, error) {
			_, p, _, err := ParseLogInfo(b)
			return p, err
		})

	type contents struct {
		nodes  []Node
		groups []*entry
	}
	formats.Check(g, "table", contents{
		[]Node{{Member: one, Role: RAM, Up: true, Draining: true, Gone: true, Strict: true}, {Member: two}},
		[]*entry{{300, &Decision{Version: 3, Epoch: 4, Leader: one, Targets: []NodeID{1, 2}, InSync: []Member{one},
			Eligible: []Member{two}, Partial: []Copy{{Node: 2, All: 5, Some: 6}}, Served: 7, Lossy: 8,
			Skipped: Epochs{9, 10}, Merged: 11, Divergences: []Divergence{divergence}, Refused: refused,
			CanConfirm: true,
			OnDisk:     true, Manual: true, Replicated: true,
			Policy: &Policy{Mode: Exactly, Count: 12, Nodes: []NodeID{13}, Min: 14, RequireDisk: true, Manual: true,
				Volatile: true, Transient: true, PromoteStale: true, Stream: true, PartitionOf: 15}}},
			{301, &Decision{Lossy: 1, Policy: &Policy{}}}, {302, &Decision{Refused: refused, Policy: &Policy{}}}},
	}, func(c *contents) []byte { return AppendTable(nil, &Table{nodes: c.nodes, groups: c.groups}) },
		func(b []byte) (contents, error) {
			table, _, err := ParseTable(b)
			g.NoError(err)
			for i := range table.nodes {
				table.nodes[i].Leads, table.nodes[i].Copies = 0, 0
			}
			return contents{table.nodes, table.groups}, nil
		})
}
