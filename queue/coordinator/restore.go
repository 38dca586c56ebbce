package coordinator

import (
	"encoding/json"
	"maps"
	"slices"
)

// A Backup has the offsets in the records of a coordinator's log, by the names of their groups.
type Backup map[string]*savedGroup

type savedGroup struct {
	creator string
	shared  bool
	offsets map[string]Offset // by the name of the stream
}

// Apply applies the body of the log's next record, and reports whether the record is valid.
func (b Backup) Apply(body []byte) bool {
	var r record
	if json.Unmarshal(body, &r) != nil {
		return false
	}
	g := b[r.Group.Name]
	if g == nil || r.Snapshot {
		g = &savedGroup{creator: r.Group.Creator, offsets: map[string]Offset{}}
		b[r.Group.Name] = g
	}
	g.shared = r.Group.Shared
	for _, o := range r.Group.Offsets {
		g.offsets[o.Stream] = o
	}
	return true
}

// Requests returns a Restore for each group with offsets in restored streams. restored returns the new name and number
// of a stream of the backup, or the number 0. others is the number of the offsets in other streams.
func (b Backup) Requests(restored func(stream string) (string, uint64)) (requests []*Request, others int) {
	for _, name := range slices.Sorted(maps.Keys(b)) {
		g := b[name]
		r := &Request{Operation: Restore, Group: name, Caller: Caller{g.creator, true}, Shared: g.shared}
		for _, o := range g.offsets {
			o.Stream, o.Number = restored(o.Stream)
			o.Log = 0
			if o.Number == 0 {
				others++
			} else {
				r.Offsets = append(r.Offsets, o)
			}
		}
		if r.Offsets != nil {
			requests = append(requests, r)
		}
	}
	return requests, others
}

// restore gives g the offsets of r that it lacks, whatever its members are doing.
func (x *engine) restore(g *group, r *Request) Code {
	r.Offsets = slices.DeleteFunc(r.Offsets, func(o Offset) bool {
		_, known := g.offsets[o.Number]
		return known
	})
	code := x.admit(g, r)
	if code == OK {
		for _, o := range r.Offsets {
			g.setOffset(o)
		}
	}
	return code
}
