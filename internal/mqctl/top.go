package mqctl

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// top prints pages until the call ends. It builds each page before it clears the screen, so that nothing flickers.
func top(c *call) error {
	rows := c.flags.Int("rows")
	if rows < 1 || rows > 500 {
		return failed(exitData, "--rows must be between 1 and 500")
	}
	screen, live := c.out, isTerminal(c.out)
	defer func() { c.out = screen }()
	for first := true; ; first = false {
		var page bytes.Buffer
		c.out, c.human = &output{Writer: &page}, c.format == ""
		err := c.topPage(rows)
		switch {
		case c.Err() != nil && !first:
			return nil
		case err != nil && first:
			return err
		case err != nil: // the node may come back
			fmt.Fprintln(&page, escaped(err.Error()))
		}
		if !live {
			_, err := page.WriteTo(screen)
			return err
		}
		const home, clearLine, clearRest, wrap = "\x1b[H", "\x1b[K", "\x1b[J", "\x1b[?7"
		fmt.Fprint(screen, home, wrap+"l", strings.ReplaceAll(page.String(), "\n", clearLine+"\n"), clearRest, wrap+"h")
		if c.pause(2000) != nil {
			return nil
		}
	}
}

func (c *call) topPage(rows int) error {
	o, err := get[object](c, "/overview?columns=cluster_name,protocols,queue_totals")
	if err != nil {
		return err
	}
	d, err := get[object](c, "/doctor?cached=true")
	s := &sheet{call: c, failure: err}
	summary, _, _ := strings.Cut(describeDiagnosis(d), "\n")
	s.fact("Cluster", text(o, "cluster_name")+", "+time.Now().Format(time.TimeOnly))
	s.fact("Doctor", summary)
	s.fact("Messages", messageSummary(o))
	byName, _ := o["protocols"].(object)
	var protocols []object
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		p, _ := byName[name].(object)
		protocols = append(protocols, object{"protocol": name, "connections": p["connections"], "message_stats": p})
	}
	s.table("Protocols", append(members("protocol connections"), rateIn, rateOut), protocols)
	busiest := func(heading, kind, order string, columns []column) {
		where := path(kind)
		if c.oneVHost {
			where += path(c.vhost)
		}
		page, err := get[object](c,
			fmt.Sprintf("%s?page=1&page_size=%d&hide_parts=true&sort_reverse=true&sort=%s", where, rows, order))
		s.failure = cmp.Or(s.failure, err)
		s.table(heading, append(columns, column{"vhost", nil}), objectsOf(page["items"]))
	}
	const byRate = "message_stats.publish_details.rate"
	busiest("Queues", "queues", byRate,
		pick(find(c.table, "queue list").columns, "name ready unacked consumers in/s out/s"))
	busiest("Topics", "topics", byRate, pick(topicColumns, "name partitions size in/s out/s"))
	busiest("Groups", "groups", "lag", pick(groupColumns, "name kind state lag lag_time"))
	return s.failure
}
