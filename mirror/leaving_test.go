package mirror

import (
	"slices"
	"testing"
)

func TestLastCopies(t *testing.T) {
	on := func(nodes ...NodeID) *Policy { return &Policy{Mode: Nodes, Nodes: nodes} }
	last, copying := []LastCopy{{1, false}}, []LastCopy{{1, true}}
	for _, tt := range []struct {
		name       string
		first, now *Policy
		down       []NodeID
		want       []LastCopy
	}{
		{"no mirrors", &Policy{}, nil, nil, last},
		{"no mirrors, and the node is down", &Policy{}, nil, []NodeID{1}, last},
		{"transient", &Policy{Transient: true}, nil, nil, nil},
		{"a mirror", on(1, 2), nil, nil, nil},
		{"a mirror that has taken over", on(1, 2), nil, []NodeID{1}, nil},
		{"a complete mirror that is down", &Policy{Mode: Nodes, Nodes: []NodeID{1, 2}, Min: 2}, nil, []NodeID{2}, last},
		{"a mirror on a RAM node", on(1, 3), nil, nil, last},
		{"a new mirror", &Policy{}, on(1, 2), nil, copying},
		{"a new mirror that waits for the operator", &Policy{}, &Policy{Mode: All, Manual: true}, nil, last},
		{"a policy moves the only replica", &Policy{}, on(2), nil, copying},
		{"a policy moves all replicas", on(1, 3), on(2, 4), nil, copying},
		{"others have it", on(2, 4), nil, nil, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := cluster(2, 0, nil)
			c.Boot(Member{3, 1}, RAM, BootInfo{Clean: true})
			c.Boot(Member{4, 1}, Disk, BootInfo{Clean: true})
			c.Create(1, tt.first, 1)
			if tt.now != nil {
				c.SetPolicy(1, tt.now)
			}
			c.Down(tt.down...)
			if got := c.LastCopies(1); !slices.Equal(got, tt.want) {
				t.Errorf("%v, want %v: %+v", got, tt.want, c.Decision(1))
			}
		})
	}
}
