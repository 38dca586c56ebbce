package mirror

import "bytes"

// tableHeader begins a table: a zero, and the version of the format. Earlier builds wrote no header. They would read it
// as no nodes and one queue, which no table has.
const tableHeader = "\x00\x01"

// AppendTable appends all that is decided, for a snapshot of the consensus group.
func AppendTable(b []byte, t *Table) []byte {
	c := coder{out: append(b, tableHeader...)}
	for i := range items(&c, &t.nodes, 4) {
		t.nodes[i].code(&c)
	}
	for i := range items(&c, &t.groups, 10) {
		uvarints(&c, &t.groups[i].id)
		t.groups[i].d.code(&c)
	}
	return c.out
}

func (n *Node) code(c *coder) {
	c.member(&n.Member)
	uvarints(c, &n.Role)
	c.flags(&n.Up, &n.Draining, &n.Gone, &n.Strict)
	c.check(n.Role <= Witness)
}

// ParseTable takes a table from the beginning of b, and returns the bytes that follow it.
func ParseTable(b []byte) (t *Table, rest []byte, err error) {
	t = &Table{}
	b, versioned := bytes.CutPrefix(b, []byte(tableHeader))
	c := reader(b)
	c.unversioned = !versioned
	for i := range items(&c, &t.nodes, 4) {
		t.nodes[i].code(&c)
		c.check(i == 0 || t.nodes[i-1].Node < t.nodes[i].Node)
	}
	policies := map[string]*Policy{} // most queues share a few
	for i := range items(&c, &t.groups, 10) {
		e, d := &entry{}, Decision{}
		t.groups[i] = e
		uvarints(&c, &e.id)
		d.code(&c)
		for _, id := range d.members() {
			c.check(t.node(id) != nil)
		}
		for _, p := range d.Partial {
			c.check(t.node(p.Node) != nil)
		}
		c.check(i == 0 || t.groups[i-1].id < e.id)
		if c.in.Bad {
			break
		}
		key := string(AppendPolicy(nil, d.Policy))
		if p := policies[key]; p != nil {
			d.Policy = p
		}
		policies[key] = d.Policy
		e.d = t.share(d)
		t.count(e.d, 1)
	}
	if c.in.Bad {
		return nil, nil, errDamaged
	}
	return t, c.in.Rest, nil
}

// Decisions returns all that is decided now.
func (t *Table) Decisions() []Change {
	all := make([]Change, len(t.groups))
	for i, e := range t.groups {
		all[i] = Change{e.id, e.d}
	}
	return all
}

// Nodes calls yield for each node, by number.
func (t *Table) Nodes(yield func(Node) bool) {
	for _, n := range t.nodes {
		if !yield(n) {
			return
		}
	}
}
