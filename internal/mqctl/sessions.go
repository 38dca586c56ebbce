package mqctl

import (
	"maps"
	"slices"
)

var sessionVerbs = []verb{
	{name: "list_sessions", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...", warrenOnly: true,
		about:    "Lists the sessions of AMQP 1.0, of all virtual hosts",
		columns:  sessionColumns,
		defaults: "connection_name channel_number incoming_links outgoing_links outgoing_unsettled_deliveries",
		more: `
A session is also a channel, whose number is channel_number + 1. While remote_incoming_window is 0, the client accepts
no messages on any link of the session.`,
		run: func(c *call) error { return c.listOf("Listing sessions ...", "/warren/sessions") }},
	{name: "list_links", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...", warrenOnly: true,
		about:   "Lists the links of AMQP 1.0, of all virtual hosts",
		columns: sessionLinkColumns, defaults: "connection_name channel_number direction address credit unsettled",
		more: `
A client sends on an incoming link, and receives on an outgoing link. A link without credit carries no messages. For
shovels and federation links see shovel_status and federation_status.

    $ mqctl list_links link_name direction kind queue_name filter`,
		run: listSessionLinks},
}

// sessionOwnerColumns are the columns that sessions and their links share.
var sessionOwnerColumns = append([]column{
	{"connection", func(o object) any { return connectionPID(o, text(o, "connection_details.name")) }},
	{"connection_name", from("connection_details.name")},
}, members("node user vhost channel_number")...)

var sessionColumns = slices.Concat(sessionOwnerColumns, []column{
	{"incoming_links", func(o object) any { return len(linksOfSession(o, "incoming")) }},
	{"outgoing_links", func(o object) any { return len(linksOfSession(o, "outgoing")) }},
}, members(`handle_max next_incoming_id incoming_window next_outgoing_id remote_incoming_window remote_outgoing_window
	outgoing_unsettled_deliveries`))

var sessionLinkColumns = slices.Concat(sessionOwnerColumns, members(`handle link_name direction kind address queue_name
	snd_settle_mode max_message_size delivery_count credit unsettled filter`))

func linksOfSession(session object, direction string) []any {
	all, _ := session[direction+"_links"].([]any)
	return all
}

func listSessionLinks(c *call) error {
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing links ...")
	sessions, err := get[[]object](c, "/warren/sessions")
	if err != nil {
		return err
	}
	var rows []object
	for _, s := range sessions {
		for _, direction := range []string{"incoming", "outgoing"} {
			for _, link := range linksOfSession(s, direction) {
				l, _ := link.(object)
				row := object{"direction": direction, "address": l["target_address"]}
				row["unsettled"] = l["unconfirmed_messages"]
				if direction == "outgoing" {
					row["address"], row["unsettled"] = l["source_address"], l["unsettled_deliveries"]
					row["snd_settle_mode"] = "unsettled"
					if l["send_settled"] == true {
						row["snd_settle_mode"] = "settled"
					}
				}
				maps.Copy(row, s)
				maps.Copy(row, l)
				rows = append(rows, row)
			}
		}
	}
	return c.list(columns, rows)
}
