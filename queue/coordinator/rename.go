package coordinator

// A restore from a backup finds the streams of offsets by their names. So the log must have the present names.

// A renaming is the new name of the stream whose queue has a number.
type renaming struct {
	number uint64
	name   string
}

// StreamRenamed gives the offsets in a stream its new name. It is called like StreamDeleted.
func (c Client) StreamRenamed(number uint64, name string) {
	if x := c.engine; x.host.Queue().Leads() { // a later leader asks about all streams
		x.host.Post(func(int64) { x.renamed = append(x.renamed, renaming{number, name}) }, nil)
	}
}

// followRenames changes the names in the offsets of the streams that are renamed.
func (x *engine) followRenames() {
	for _, r := range x.renamed {
		for _, g := range x.groups {
			if o, ok := g.offsets[r.number]; ok && o.Stream != r.name {
				o.Stream = r.name
				g.setOffset(o)
				x.unsaved = append(x.unsaved, g)
			}
		}
	}
	x.renamed = nil
}
