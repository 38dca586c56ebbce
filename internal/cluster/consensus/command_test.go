package consensus

import (
	"testing"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

func TestEqualRequestsShareCommand(t *testing.T) {
	s := &state{table: &mirror.Table{}}
	a, b := mirror.Member{Node: 1, Boot: 1}, mirror.Member{Node: 2, Boot: 1}
	s.table.Boot(a, mirror.Disk, mirror.BootInfo{})
	s.table.Boot(b, mirror.Disk, mirror.BootInfo{})
	var list []mirror.GroupRequest
	for q := mirror.GroupID(1); q <= 300; q++ {
		d := s.table.Create(q, &mirror.Policy{Mode: mirror.All}, 0)[0].Decision
		r := mirror.Request{From: d.Leader, Epoch: d.Epoch, Version: d.Version, InSync: []mirror.Member{d.Leader}}
		list = append(list, mirror.GroupRequest{Group: q, Request: r})
	}
	commands := QueueRequests(list)
	if len(commands) != 2 {
		t.Errorf("%d commands for the requests of two leaders", len(commands))
	}
	for _, c := range commands {
		if _, err := s.decide(1, cluster.Identity{}, c[0], c[1:]); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range list {
		if d := s.table.Decision(r.Group); len(d.InSync) != 1 {
			t.Fatalf("queue %d has %v in sync", r.Group, d.InSync)
		}
	}
}
