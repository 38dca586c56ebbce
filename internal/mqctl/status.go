package mqctl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
)

var unitFlag = &cli.StringFlag{Name: "unit", Usage: "`UNIT` of memory and disk: bytes, mb or gb", Value: "gb"}

var fullFlag = &cli.BoolFlag{Name: "full", Usage: "RabbitMQ's long format, also on a terminal"}

// A page is text in sections with headings, the output of status and cluster_status.
type page struct {
	strings.Builder
	bold bool
}

func (c *call) page() *page { return &page{bold: isTerminal(c.out)} }

func (p *page) heading(s string) {
	if p.Len() > 0 {
		p.WriteByte('\n')
	}
	if p.bold {
		s = "\x1b[1m" + s + "\x1b[0m"
	}
	p.WriteString(s + "\n\n")
}

func (p *page) line(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

// items writes a list, or a note that it is empty.
func (p *page) items(before string, items []string) {
	if len(items) == 0 {
		p.line("(none)")
	}
	for _, s := range items {
		p.line("%s%s", before, s)
	}
}

// nodeInfo describe a node, from several requests to the API.
type nodeInfo struct{ overview, node object }

func (c *call) nodeInfo() (f nodeInfo, err error) {
	f.overview, err = get[object](c, "/overview")
	if err != nil {
		return f, err
	}
	f.node, err = get[object](c, path("nodes", text(f.overview, "node"))+"?memory=true")
	return f, err
}

// alarmsOf returns the resources for which a node has raised an alarm.
func alarmsOf(node object) (out []string) {
	if node["mem_alarm"] == true {
		out = append(out, "memory")
	}
	if node["disk_free_alarm"] == true {
		out = append(out, "disk")
	}
	return out
}

// alarmLines formats alarms as RabbitMQ's tools do.
func alarmLines(nodes ...object) (out []string) {
	for _, n := range nodes {
		for _, a := range alarmsOf(n) {
			if a == "disk" {
				a = "free disk space"
			}
			out = append(out, strings.ToUpper(a[:1])+a[1:]+" alarm on node "+text(n, "name"))
		}
	}
	return out
}

func list(v any) (out []string) {
	items, _ := v.([]any)
	for _, i := range items {
		out = append(out, fmt.Sprint(i))
	}
	return out
}

func status(c *call) error {
	if c.human && !c.flags.Bool("full") && !c.flags.IsSet("unit") {
		return c.summary()
	}
	unit, err := c.unit()
	if err != nil {
		return err
	}
	c.say("Status of node %s ...", c.nodeLabel())
	f, err := c.nodeInfo()
	if err != nil {
		return err
	}
	hosts, err := get[[]object](c, "/vhosts?columns=name")
	if err != nil {
		return err
	}
	if c.format == "json" {
		answer := f.statusJSON(len(hosts))
		if hasOwnName(c.program) {
			answer["warren_version"] = f.overview["warren_version"]
		}
		return c.answer("", answer)
	}
	o, n := f.overview, f.node
	p := c.page()
	p.heading("Runtime")
	p.line("OS PID: %s", text(n, "os_pid"))
	p.line("OS: %s", strings.ToUpper(runtime.GOOS[:1])+runtime.GOOS[1:])
	p.line("Uptime (seconds): %d", number(n["uptime"])/1000)
	p.line("Is under maintenance?: %v", n["being_drained"])
	p.line("RabbitMQ version: %s", text(o, "rabbitmq_version"))
	if hasOwnName(c.program) {
		p.line("Warren version: %s", text(o, "warren_version"))
	}
	p.line("Node name: %s", text(n, "name"))
	p.line("Runtime: %s", cmp.Or(text(o, "erlang_full_version"), text(o, "erlang_version")))
	p.heading("Plugins")
	p.line("What Warren does of the work of RabbitMQ's plugins:\n")
	p.items(" * ", list(n["enabled_plugins"]))
	p.heading("Data directory")
	p.line("Node data directory: %s", text(n, "db_dir"))
	p.heading("Config files")
	p.items(" * ", list(n["config_files"]))
	p.heading("Log file(s)")
	p.items(" * ", list(n["log_files"]))
	p.heading("Alarms")
	p.items("", alarmLines(n))
	p.heading("Memory")
	p.line("Total memory used: %s", unit.of(n["mem_used"]))
	p.line("Calculation strategy: %s", text(n, "mem_calculation_strategy"))
	p.line("Memory high watermark: %s\n", unit.of(n["mem_limit"]))
	for _, part := range breakdown(n) {
		p.line("%s: %s (%v %%)", part.name, unit.of(part.bytes), part.percent)
	}
	p.heading("File Descriptors")
	p.line("Total: %s, limit: %s", text(n, "fd_used"), text(n, "fd_total"))
	p.line("Sockets: %s, limit: %s", text(n, "sockets_used"), text(n, "sockets_total"))
	p.heading("Free Disk Space")
	p.line("Low free disk space watermark: %s", unit.of(n["disk_free_limit"]))
	p.line("Free disk space: %s", unit.of(n["disk_free"]))
	p.heading("Totals")
	p.line("Connection count: %s", text(o, "object_totals.connections"))
	p.line("Queue count: %s", text(o, "object_totals.queues"))
	p.line("Virtual host count: %d", len(hosts))
	p.heading("Listeners")
	p.items("", listenerLines(listeners(o), false))
	_, err = fmt.Fprint(c.out, p)
	return err
}

func (f nodeInfo) statusJSON(vhosts int) object {
	o, n := f.overview, f.node
	return object{
		"active_plugins":  n["enabled_plugins"],
		"alarms":          nonNil(alarmsOf(n)),
		"config_files":    n["config_files"],
		"data_directory":  n["db_dir"],
		"disk_free":       n["disk_free"],
		"disk_free_limit": n["disk_free_limit"],
		"erlang_version":  o["erlang_full_version"],
		"file_descriptors": object{
			"sockets_limit": n["sockets_total"],
			"sockets_used":  n["sockets_used"],
			"total_limit":   n["fd_total"],
			"total_used":    n["fd_used"],
		},
		"is_under_maintenance":          n["being_drained"],
		"listeners":                     listeners(o),
		"log_files":                     n["log_files"],
		"memory":                        n["memory"],
		"net_ticktime":                  n["net_ticktime"],
		"os":                            runtime.GOOS,
		"pid":                           number(n["os_pid"]),
		"processes":                     object{"limit": n["proc_total"], "used": n["proc_used"]},
		"product_name":                  o["product_name"],
		"product_version":               o["product_version"],
		"rabbitmq_version":              o["rabbitmq_version"],
		"release_series_support_status": o["release_series_support_status"],
		"run_queue":                     n["run_queue"],
		"totals": object{
			"virtual_host_count": vhosts,
			"connection_count":   member(o, "object_totals.connections"),
			"queue_count":        member(o, "object_totals.queues"),
		},
		"uptime":                         number(n["uptime"]) / 1000,
		"vm_memory_calculation_strategy": n["mem_calculation_strategy"],
		"vm_memory_high_watermark_limit": n["mem_limit"],
	}
}

func nonNil(s []string) []string {
	if s == nil {
		return []string{}
	}
	return s
}

// number returns a whole number, which may be a string.
func number(v any) int64 {
	n, _ := json.Number(fmt.Sprint(v)).Int64()
	return n
}

// purposes describes listeners by their protocol.
var purposes = map[string]string{
	"amqp": "AMQP 0-9-1 and AMQP 1.0", "amqp/ssl": "AMQP 0-9-1 and AMQP 1.0 over TLS",
	"http": "HTTP API", "https": "HTTP API over TLS (HTTPS)",
	"http/prometheus":  "Prometheus exporter API over HTTP",
	"https/prometheus": "Prometheus exporter API over TLS (HTTPS)",
	"clustering":       "inter-node and CLI tool communication",
	"stream":           "stream",
	"stream/ssl":       "stream/ssl",
	"mqtt":             "MQTT", "mqtt/ssl": "MQTT over TLS", "stomp": "STOMP", "stomp/ssl": "STOMP over TLS",
	"kafka": "Kafka", "kafka/ssl": "Kafka over TLS", "rocketmq": "RocketMQ", "rocketmq/ssl": "RocketMQ over TLS",
	"http/web-mqtt": "MQTT over WebSockets", "https/web-mqtt": "MQTT over WebSockets and TLS (HTTPS)",
	"http/web-stomp": "STOMP over WebSockets", "https/web-stomp": "STOMP over WebSockets and TLS (HTTPS)",
	"http/web-amqp": "AMQP 1.0 over WebSockets", "https/web-amqp": "AMQP 1.0 over WebSockets and TLS (HTTPS)",
}

// listeners returns the listeners in an overview, in the form of the tools' JSON output.
func listeners(overview object) []object { return listenersOf(overview, text(overview, "node")) }

func listenersOf(overview object, node string) []object {
	all, _ := overview["listeners"].([]any)
	out := []object{}
	for _, l := range all {
		l, _ := l.(object)
		if text(l, "node") != node {
			continue
		}
		host := text(l, "ip_address")
		if strings.Contains(host, ":") {
			host = "[" + host + "]"
		}
		out = append(out, object{
			"interface": host, "node": l["node"], "port": l["port"], "protocol": l["protocol"],
			"purpose": purposes[text(l, "protocol")],
		})
	}
	return out
}

func listenerLines(list []object, withNode bool) (out []string) {
	for _, l := range list {
		s := fmt.Sprintf("Interface: %v, port: %v, protocol: %v, purpose: %v",
			l["interface"], l["port"], l["protocol"], l["purpose"])
		if withNode {
			s = fmt.Sprintf("Node: %v, i", l["node"]) + s[1:]
		}
		out = append(out, s)
	}
	return out
}

// A unit is a unit for printing numbers of bytes.
type unit struct {
	name string
	size float64
}

func (c *call) unit() (unit, error) {
	units := map[string]float64{"bytes": 1, "mb": 1e6, "gb": 1e9}
	name := strings.ToLower(cmp.Or(c.flags.String("unit"), unitFlag.Value)) // report does not have this option
	if units[name] == 0 {
		return unit{}, c.badArguments(exitUsage, `"unit '%s' is not supported. Please use one of: bytes, mb, gb"`, name)
	}
	return unit{name, units[name]}, nil
}

func (u unit) of(bytes any) string {
	if u.size == 1 {
		return fmt.Sprintf("%d %s", number(bytes), u.name)
	}
	s := strings.TrimRight(fmt.Sprintf("%.4f", float64(number(bytes))/u.size), "0")
	if strings.HasSuffix(s, ".") {
		s += "0"
	}
	return s + " " + u.name
}

// A memoryPart is one of the uses of memory.
type memoryPart struct {
	name    string
	bytes   int64
	percent float64
}

// breakdown returns the node's memory by use, the largest first.
func breakdown(node object) (out []memoryPart) {
	memory, _ := node["memory"].(object)
	var sum int64 // may exceed the totals, because some parts are not resident
	for _, part := range memory {
		sum += number(part)
	}
	total := max(number(member(memory, "total.rss")), number(member(memory, "total.allocated")), sum, 1)
	for _, name := range slices.Sorted(maps.Keys(memory)) {
		if n, ok := memory[name].(json.Number); ok {
			b := number(n)
			out = append(out, memoryPart{name, b, float64(10000*b/total) / 100})
		}
	}
	slices.SortStableFunc(out, func(a, b memoryPart) int { return cmp.Compare(b.bytes, a.bytes) })
	return out
}

func report(c *call) error {
	c.say("Reporting server status of node %s ...\n", c.nodeLabel())
	for _, name := range []string{"status", "cluster_status", "environment", "list_connections", "list_channels"} {
		if err := c.runVerb(name); err != nil {
			return err
		}
	}
	hosts, err := get[[]object](c, "/vhosts?columns=name")
	if err != nil {
		return err
	}
	for _, h := range hosts {
		c.vhost = text(h, "name")
		for _, name := range []string{
			"list_queues", "list_exchanges", "list_bindings", "list_consumers",
			"list_permissions", "list_policies", "list_parameters",
		} {
			if err := c.runVerb(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// runVerb runs another verb without arguments, as a part of the current verb.
func (c *call) runVerb(name string) error {
	other := *c
	other.verb, other.args, other.human = find(c.table, name), nil, false
	if err := other.verb.run(&other); err != nil {
		return err
	}
	c.print("")
	return nil
}
