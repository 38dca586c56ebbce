package mqctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"time"
)

// On a terminal, mqctl prints short forms of status and cluster_status.

// summary prints the health of the node and its cluster in a dozen lines.
func (c *call) summary() error {
	o, err := get[object](c, "/overview")
	if err != nil {
		return err
	}
	nodes, err := get[[]object](c, "/nodes")
	if err != nil {
		return err
	}
	var n object
	for _, node := range nodes {
		if node["name"] == o["node"] {
			n = node
		}
	}
	if n == nil {
		return failed(exitNoPerm, "%s does not show its nodes; use a user with the tag monitoring", c.api.Where())
	}
	count := func(name, noun string) string { return counted(number(member(o, "object_totals."+name)), noun) }
	p := c.page()
	row := func(label, format string, args ...any) { p.line("%-10s %s", label, fmt.Sprintf(format, args...)) }
	row("Node", "%s, %s, up %s", text(n, "name"), stateOf(n), uptimeOf(n))
	row("Version", "Warren %s, compatible with RabbitMQ %s", text(o, "warren_version"), text(o, "rabbitmq_version"))
	row("Cluster", "%s", membership(nodes))
	row("Alarms", "%s", alarmSummary(nodes))
	row("Memory", "%s used; publishers are blocked above %s",
		readableBytes(n["mem_used"]), readableBytes(n["mem_limit"]))
	row("Disk", "%s free; publishers are blocked below %s",
		readableBytes(n["disk_free"]), readableBytes(n["disk_free_limit"]))
	row("Clients", "%s, %s, %s",
		count("connections", "connection"), count("channels", "channel"), count("consumers", "consumer"))
	if o["queue_totals"] == nil { // the settings have disabled the statistics
		row("Messages", "not counted, in %s", count("queues", "queue"))
	} else {
		row("Messages", "%s, in %s", messageSummary(o), count("queues", "queue"))
		if len(namesWith(nodes, "running", false)) > 0 {
			row("", "(queues that have no running copy are not counted)")
		}
		row("Rates", "%.0f/s published, %.0f/s delivered", rateOf(o, "publish"), rateOf(o, "deliver_get"))
	}
	row("Listeners", "%s", listenerSummary(o))
	row("Data", "%s", text(n, "db_dir"))
	p.line("'mqctl doctor' says what is wrong and what to do. 'mqctl status --full' shows the details.")
	_, err = fmt.Fprint(c.out, p)
	return err
}

// messageSummary counts the messages of the overview. The API counts a stream's messages as ready, but they are no
// backlog.
func messageSummary(overview object) string {
	total := func(kind string) int64 { return number(member(overview, "queue_totals.messages_"+kind)) }
	ready, unacked, retained := total("ready"), total("unacknowledged"), total("retained")
	if retained == 0 {
		return fmt.Sprintf("%d ready and %d unacknowledged", ready, unacked)
	}
	return fmt.Sprintf("%d ready, %d unacknowledged and %d retained by streams", ready-retained, unacked, retained)
}

// clusterSummary prints a row for each node.
func (c *call) clusterSummary() error {
	nodes, err := get[[]object](c, "/nodes")
	if err != nil {
		return err
	}
	c.say("%s", membership(nodes))
	var rows [][]any
	for _, n := range nodes {
		uptime := ""
		if n["running"] == true {
			uptime = uptimeOf(n)
		}
		rows = append(rows, []any{n["name"], n["type"], stateOf(n), uptime, n["warren_version"],
			n["queues_led"], n["queues_behind"], strings.Join(alarmsOf(n), ", ")})
	}
	return c.rows(strings.Fields("node type state uptime version leaders unsynchronised alarms"), rows)
}

func stateOf(node object) string {
	switch {
	case node["running"] != true:
		return "down"
	case node["lease"] == false:
		return "without a majority"
	case node["being_drained"] == true:
		return "in maintenance"
	}
	return "running"
}

// membership counts the running nodes, and names the others.
func membership(nodes []object) string {
	down := namesWith(nodes, "running", false)
	if len(nodes) == 1 {
		return "a single node"
	}
	s := fmt.Sprintf("%d of %d nodes running", len(nodes)-len(down), len(nodes))
	if len(down) > 0 {
		s += "; down: " + strings.Join(down, ", ")
	}
	return s
}

func alarmSummary(nodes []object) string {
	blocking := strings.Join(alarmLines(nodes...), "; ")
	all := slowMirrorLines(nodes)
	if blocking != "" {
		all = append([]string{blocking + "; publishers are blocked"}, all...)
	}
	return cmp.Or(strings.Join(all, "; "), "none")
}

// listenerSummary lists the node's listeners. A port alone stands for all interfaces.
func listenerSummary(overview object) string {
	var all []string
	for _, l := range listeners(overview) {
		address, host := text(l, "port"), text(l, "interface")
		if !net.ParseIP(strings.Trim(host, "[]")).IsUnspecified() {
			address = host + ":" + address
		}
		all = append(all, text(l, "protocol")+" "+address)
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// rateOf returns a rate of the overview, in messages a second.
func rateOf(overview object, counter string) float64 {
	rate, _ := json.Number(text(overview, "message_stats."+counter+"_details.rate")).Float64() // 0 if there is none
	return rate
}

func uptimeOf(node object) string {
	return readableSpan(time.Duration(number(node["uptime"])) * time.Millisecond)
}

// readableSpan returns a duration in its two largest units.
func readableSpan(d time.Duration) string {
	hours, minutes, seconds := int(d.Hours()), int(d.Minutes())%60, int(d.Seconds())%60
	switch {
	case hours >= 24:
		return strings.TrimSuffix(fmt.Sprintf("%dd %dh", hours/24, hours%24), " 0h")
	case hours > 0:
		return strings.TrimSuffix(fmt.Sprintf("%dh %dm", hours, minutes), " 0m")
	}
	return strings.TrimPrefix(fmt.Sprintf("%dm %ds", minutes, seconds), "0m ")
}

// readableBytes formats a number of bytes in a fitting decimal unit.
func readableBytes(bytes any) string {
	size, units := float64(number(bytes))/1000, []string{"kB", "MB", "GB", "TB"}
	for size >= 1000 && len(units) > 1 {
		size, units = size/1000, units[1:]
	}
	return fmt.Sprintf("%.1f %s", size, units[0])
}
