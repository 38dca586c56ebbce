package mqctl

import (
	"cmp"
	"fmt"
	"strings"
)

var upgradeVerbs = []verb{
	{name: "upgrade status", group: "Cluster", about: "Shows the cluster version, and the release of each node",
		more: "See docs/guides/upgrading.md.",
		run:  upgradeStatus},
	{name: "upgrade finalize", group: "Cluster",
		about: "Ends an upgrade: new features can be used, and no node can go back",
		more:  "The exit code is 69 while a node runs an earlier release, or is down. The command also ends a hold.",
		run: func(c *call) error {
			if err := c.api.Post(c, "/warren/upgrade/finalize", nil, nil); err != nil {
				return err
			}
			s, err := get[object](c, "/warren/upgrade")
			if err == nil {
				c.say("The cluster has version %v.", s["cluster_version"])
			}
			return err
		}},
	{name: "upgrade hold", group: "Cluster", about: "Stops the automatic finalisation, so that nodes can go back",
		more: "The hold lasts until `upgrade finalize` or `upgrade resume`. It may begin before the upgrade.",
		run: func(c *call) error {
			c.say("Holding the automatic finalisation ...")
			return c.api.Put(c, "/warren/upgrade/hold", nil)
		}},
	{name: "upgrade resume", group: "Cluster", about: "Ends a hold",
		more: "If the automatic finalisation is overdue, it follows at once.",
		run: func(c *call) error {
			c.say("Allowing the automatic finalisation ...")
			return c.api.Delete(c, "/warren/upgrade/hold")
		}},
}

func upgradeStatus(c *call) error {
	s, err := get[object](c, "/warren/upgrade")
	if err != nil {
		return err
	}
	lines := []string{"Cluster version: " + text(s, "cluster_version")}
	for _, n := range objects(s["nodes"]) {
		line := fmt.Sprintf("%s: Warren %s, up to cluster version %v", escaped(text(n, "name")),
			cmp.Or(escaped(text(n, "version")), "from before the first release"), n["max_cluster_version"])
		if n["running"] != true {
			line += ", down"
		}
		lines = append(lines, line)
	}
	if s["can_roll_back"] == true {
		lines = append(lines, fmt.Sprintf("The upgrade to cluster version %v is not finalised: every node can go back.",
			s["target_version"]))
	} else {
		lines = append(lines, "There is nothing to finalise.")
	}
	if s["held"] == true {
		lines = append(lines, "Automatic finalisation: held")
	} else if at := text(s, "finalize_at"); at != "" {
		lines = append(lines, "Automatic finalisation: "+at)
	}
	for _, feature := range list(s["waiting_features"]) {
		lines = append(lines, "Waiting: "+feature)
	}
	return c.answer(strings.Join(lines, "\n"), s)
}
