package groups

import (
	"context"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue/table"
)

// A Group describes a group of consumers for operators.
type Group struct {
	Name      string
	Members   []Member // their subscriptions are read-only
	Positions []Position
}

// A Position is an offset, with the member that has committed it; "" if that client is no member any more.
type Position struct {
	Offset
	Client string
}

// pageSize is about the number of rows that a survey reads at a time: a millisecond of work.
const pageSize = 2000

// Survey returns the groups of a vhost that have offsets or members, sorted by name. It returns none unless this node
// leads the coordinator until the survey ends, and ctx lasts that long.
func Survey(ctx context.Context, v *broker.VHost) []*Group {
	s := v.SystemQueue(SystemQueue)
	if s == nil || !s.Queue.Leads() {
		return nil
	}
	sv := &survey{engine: s.Queue.Engine().(*engine), found: map[string]*Group{}}
	for more, ok := true, true; more; {
		more, ok = table.IfLeading(ctx, sv.host, sv.readPage)
		if !ok {
			return nil
		}
	}
	var list []*Group
	for _, name := range slices.Sorted(maps.Keys(sv.found)) {
		list = append(list, sv.found[name])
	}
	return list
}

type survey struct {
	*engine
	found map[string]*Group
	from  key
}

func (sv *survey) group(name string) *Group {
	if sv.found[name] == nil {
		sv.found[name] = &Group{Name: name}
	}
	return sv.found[name]
}

// readPage adds the next offsets, and after the last of them the members.
func (sv *survey) readPage() (more bool) {
	n := 0
	for r := range sv.rows.From(row{key: sv.from}) {
		n++
		if n > pageSize {
			sv.from = r.key
			return true
		}
		if r.Offset != nil {
			p, g := Position{Offset: *r.Offset}, sv.group(r.Group)
			if sv.membersOf(groupKey{name: r.Group})[r.Client] != nil {
				p.Client = r.Client
			}
			g.Positions = append(g.Positions, p)
		}
	}
	for k, of := range sv.groups {
		if k.producer {
			continue
		}
		g := sv.group(k.name)
		for _, m := range of.members {
			g.Members = append(g.Members, m.Member)
		}
	}
	return false
}
