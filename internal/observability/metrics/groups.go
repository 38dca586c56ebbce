package metrics

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
)

// Groups is the Source for the lag of groups of all kinds. Each node has the partitions that it leads or coordinates.
var Groups = Source{Family: "warren_group_metrics", Write: groupLags}

// groupsMax is the most groups of a vhost that have series: those with the highest lags. Any reader can create groups.
const groupsMax = 1000

func groupLags(p *Page, vhosts []*broker.VHost, perObject bool) {
	if !perObject {
		return
	}
	type row struct {
		labels []string
		lag    uint64
		age    int64
	}
	var all []row
	for _, v := range vhosts {
		var rows []row
		for _, g := range anygroup.Latest(v) {
			if lag, age, _ := g.Lag(); len(g.Positions) > 0 {
				rows = append(rows, row{[]string{"vhost", v.Name, "kind", g.Kind, "group", g.Name}, lag, age})
			}
		}
		slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(b.lag, a.lag) })
		all = append(all, rows[:min(len(rows), groupsMax)]...)
	}
	p.Family("warren_group_lag", Gauge, "Messages that a group has yet to process. Add up the nodes.")
	for _, r := range all {
		p.Labelled(float64(r.lag), r.labels...)
	}
	p.Family("warren_group_lag_seconds", Gauge, "Age of the oldest of these messages. Take the maximum of the nodes.")
	for _, r := range all {
		p.Labelled(float64(r.age)/1000, r.labels...)
	}
}
