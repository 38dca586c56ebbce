package mirror

import (
	"bytes"
	"testing"
)

// A table that was read back is the same, and continues to decide the same.
func TestTableWire(t *testing.T) {
	a := cluster(4, 20, &Policy{Mode: Exactly, Count: 2})
	a.Boot(Member{5, 3}, Witness, BootInfo{Clean: true})
	a.Down(2)
	a.Drain(3, true)
	data := AppendTable(nil, a)
	b, rest, err := ParseTable(append(data, "more"...))
	if err != nil || string(rest) != "more" {
		t.Fatalf("rest %q, error %v", rest, err)
	}
	for range 2 {
		if !bytes.Equal(AppendTable(nil, a), AppendTable(nil, b)) || len(a.Decisions()) != len(b.Decisions()) {
			t.Fatal("the tables differ")
		}
		for i, n := range a.nodes {
			if b.nodes[i] != n {
				t.Errorf("node %+v was read as %+v", n, b.nodes[i])
			}
		}
		a.Down(1)
		b.Down(1)
		a.Boot(Member{2, 2}, Disk, BootInfo{})
		b.Boot(Member{2, 2}, Disk, BootInfo{})
	}
	for n := range data {
		if _, _, err := ParseTable(data[:n]); err == nil {
			t.Fatalf("the first %d of %d bytes are a table", n, len(data))
		}
	}
}

// The snapshots of earlier builds have no header, and their decisions have no divergences.
func TestTableWithoutHeader(t *testing.T) {
	const nodes = "02" + "01020001" + "03010001"
	table, rest, err := ParseTable(fromHex(t, nodes+"01"+"07"+oldDecision))
	if err != nil || len(rest) > 0 {
		t.Fatalf("rest %x, error %v", rest, err)
	}
	if d := table.Decision(7); d == nil || d.Leader != someDecision.Leader || d.Policy.Min != 2 {
		t.Errorf("the decision is %+v", d)
	}
}
