package mqctl

const quarantineDefaults = "id kind vhost name messages in_doubt"

var quarantineVerbs = []verb{
	{name: "quarantine list", group: "Queues", args: "[<column>] ...",
		about:   "Lists the node's messages that wait outside their queues",
		columns: members(quarantineDefaults + " disk_bytes"), defaults: quarantineDefaults,
		more: `
A node that starts without its definitions, or with older ones, keeps the messages of the queues that it does not know.
They return when a durable queue with the same name is imported or declared in the same virtual host.

Divergent messages come from a copy that had more than the queue's leader, after a fault of a disk or a crash of the
other synchronised replicas. They may be confirmed messages that the queue has lost, or refused, acknowledged or
unconfirmed ones. They wait for 'quarantine restore' or 'quarantine discard'. So do messages that would go to the end
of a compacted stream, where they replace the newer messages of their keys. The copies that 'choose_copy' has
replaced are divergent too.`,
		run: func(c *call) error {
			return c.listOf("Listing quarantined messages on node "+c.nodeLabel()+" ...", "/warren/quarantine")
		}},
	{name: "quarantine restore", group: "Queues", args: "<id> [<queue>]",
		about: "Moves quarantined messages to the end of a durable queue",
		more: `
Without a queue they go to the queue or the delayed exchange that they came from. Their delays and times to live begin
again. Messages of undecided transactions wait for their decisions again. Committed ones go to their own queues or to
the one named, and stay in quarantine while they have none. The records of an MQTT store return to that
store, where they replace newer retained messages of the same topics.

If the command is interrupted, run it again: some messages may arrive twice, and none is lost.`,
		run: func(c *call) error {
			to := object{}
			if len(c.args) > 1 {
				to = object{"vhost": c.vhost, "queue": c.args[1]}
			}
			c.say("Restoring quarantined messages %s on node %s ...", c.args[0], c.nodeLabel())
			var done object
			if err := c.api.Post(c, path("warren", "quarantine", c.args[0]), to, &done); err != nil {
				return err
			}
			c.say("Messages restored: %d", number(done["messages"]))
			return nil
		}},
	{name: "quarantine discard", group: "Queues", args: "<id>",
		about: "Deletes quarantined messages",
		more:  "This cannot be undone. 'quarantine list' shows the ids.",
		run: func(c *call) error {
			c.say("Discarding quarantined messages %s on node %s ...", c.args[0], c.nodeLabel())
			return c.api.Delete(c, path("warren", "quarantine", c.args[0]))
		}},
}
