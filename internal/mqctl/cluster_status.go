package mqctl

import "fmt"

func clusterStatus(c *call) error {
	if c.human && !c.flags.Bool("full") {
		return c.clusterSummary()
	}
	c.say("Cluster status of node %s ...", c.nodeLabel())
	f, err := c.nodeInfo()
	if err != nil {
		return err
	}
	flags, err := get[[]object](c, "/feature-flags")
	if err != nil {
		return err
	}
	columns := "name,type,running,being_drained,mem_alarm,disk_free_alarm,applications"
	if hasOwnName(c.program) {
		columns += ",warren_version"
	}
	nodes, err := get[[]object](c, "/nodes?columns="+columns)
	if err != nil {
		return err
	}
	if c.format == "json" {
		return c.answer("", clusterObject(f.overview, nodes, flags))
	}
	return c.printCluster(f.overview, nodes, flags)
}

// clusterObject returns the answer of cluster_status as JSON.
func clusterObject(overview object, nodes, flags []object) object {
	maintenance, listeners, versions := object{}, object{}, object{}
	for _, n := range nodes {
		name := text(n, "name")
		maintenance[name] = maintenanceOf(n)
		if n["running"] == true {
			listeners[name], versions[name] = listenersOf(overview, name), versionOf(n)
		}
	}
	return object{
		"alarms":             nonNil(alarmLines(nodes...)),
		"cluster_name":       overview["cluster_name"],
		"disk_nodes":         namesWith(nodes, "type", "disc"),
		"ram_nodes":          namesWith(nodes, "type", "ram"),
		"running_nodes":      namesWith(nodes, "running", true),
		"feature_flags":      flags,
		"listeners":          listeners,
		"maintenance_status": maintenance,
		"partitions":         object{},
		"versions":           versions,
	}
}

// printCluster prints the answer of cluster_status as text.
func (c *call) printCluster(overview object, nodes, flags []object) error {
	p := c.page()
	p.heading("Basics")
	p.line("Cluster name: %s", text(overview, "cluster_name"))
	for _, k := range []struct{ kind, title string }{
		{"disc", "Disk Nodes"}, {"ram", "RAM Nodes"}, {"witness", "Witness Nodes"},
	} {
		if names := namesWith(nodes, "type", k.kind); len(names) > 0 {
			p.heading(k.title)
			p.items("", names)
		}
	}
	p.heading("Running Nodes")
	p.items("", namesWith(nodes, "running", true))
	p.heading("Versions")
	var listeners []string
	for _, n := range nodes {
		if n["running"] == true {
			name, v := text(n, "name"), versionOf(n)
			own := ""
			if v["warren_version"] != nil {
				own = " (Warren " + text(v, "warren_version") + ")"
			}
			p.line("%s: %v %v on %v%s", name, v["rabbitmq_name"], v["rabbitmq_version"], v["erlang_version"], own)
			listeners = append(listeners, listenerLines(listenersOf(overview, name), true)...)
		}
	}
	p.heading("Maintenance status")
	for _, n := range nodes {
		p.line("Node: %s, status: %s", text(n, "name"), maintenanceOf(n))
	}
	p.heading("Alarms")
	p.items("", alarmLines(nodes...))
	p.heading("Network Partitions")
	p.items("", nil)
	p.heading("Listeners")
	p.items("", listeners)
	p.heading("Feature flags")
	var states []string
	for _, flag := range flags {
		states = append(states, fmt.Sprintf("Flag: %v, state: %v", flag["name"], flag["state"]))
	}
	p.items("", states)
	_, err := fmt.Fprint(c.out, p)
	return err
}

// namesWith returns the names of the nodes whose member has the given value. It is never nil, which JSON shows as null.
func namesWith(nodes []object, member string, value any) []string {
	names := []string{}
	for _, n := range nodes {
		if n[member] == value {
			names = append(names, text(n, "name"))
		}
	}
	return names
}

func maintenanceOf(node object) string {
	if node["being_drained"] == true {
		return "marked for maintenance"
	}
	return "not under maintenance"
}

// versionOf returns the version of each component of a node.
func versionOf(node object) object {
	v := object{}
	if own := node["warren_version"]; own != nil {
		v["warren_version"] = own
	}
	apps, _ := node["applications"].([]any)
	for _, a := range apps {
		switch a, _ := a.(object); text(a, "name") {
		case "rabbit":
			v["rabbitmq_name"], v["rabbitmq_version"] = a["description"], a["version"]
		case "runtime":
			v["erlang_version"] = a["version"]
		}
	}
	return v
}
