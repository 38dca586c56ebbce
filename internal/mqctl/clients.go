package mqctl

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

var (
	clientColumns = append(members("protocol user vhost state node channels"),
		column{"name", clientName}, column{"connection", from("name")}, column{"age", ageOf("connected_at")},
		column{"address", func(o object) any { return addressOf(o) }},
		column{"bytes_in/s", rateAt("recv_oct_details.rate")}, column{"bytes_out/s", rateAt("send_oct_details.rate")})
	disconnectColumns = append(members("name protocol user vhost node outcome reason count"),
		column{"address", from("peer_host")}, column{"ago", ageOf("at")})
)

var clientVerbs = []verb{
	{name: "client list", group: "Connections", args: "[<column>] ...",
		about:   "Lists the connected clients of all protocols, by name",
		columns: clientColumns, defaults: "name protocol user vhost address state age",
		more: "The name is the client id, or the name of the connection. Without -p the list has all vhosts.",
		run: func(c *call) error {
			if c.oneVHost {
				return c.listAt(path("vhosts", c.vhost, "connections") + "?sort=client_name")
			}
			return c.listAt("/connections?sort=client_name")
		}},
	{name: "client describe", group: "Connections", args: "<client>",
		about: "Shows the connections of a client, how its last one ended, and its problems",
		more:  "The client is a name or an address from 'client list'.", run: describeClient},
	{name: "client close", group: "Connections", args: "<client> [<reason>]",
		about: "Closes the connections of a client; most clients connect again",
		run: func(c *call) error {
			found, err := c.connectionsOf(c.args[0])
			if err == nil && len(found) == 0 {
				return failed(exitData, "no client '%s' is connected", c.args[0])
			} else if err != nil {
				return err
			}
			c.say("Closing %s ...", counted(int64(len(found)), "connection"))
			_, err = c.closeConnections(found, cmp.Or(strings.Join(c.args[1:], ""), "closed by an operator"))
			return err
		}},
	{name: "client refused", group: "Connections", args: "[<column>] ...",
		about:   "Lists the clients whose logins or requests were refused, with the reason",
		columns: disconnectColumns, defaults: "name protocol user address count ago reason",
		more: "A refused login leaves the list when the client gets in, and is shown only with the tag monitoring.",
		run:  func(c *call) error { return c.listDisconnects(true, "at") }},
	{name: "client disconnects", group: "Connections", args: "[<column>] ...",
		about:   "Lists how connections have ended, with the clients that keep reconnecting first",
		columns: disconnectColumns, defaults: "name protocol address outcome count ago reason",
		more: "count is the number of failed connections in a row. The list has at most 500 clients.",
		run:  func(c *call) error { return c.listDisconnects(false, "count") }},
	{name: "device describe", group: "Connections", args: "<client_id>",
		about: "Shows an MQTT session with its subscriptions, and why it is offline", run: describeDevice},
}

func addressOf(connection object) string {
	address, _, _ := strings.Cut(text(connection, "name"), " -> ")
	return address
}

func clientName(connection object) any {
	return cmp.Or(text(connection, "client_name"), addressOf(connection))
}

func (c *call) listDisconnects(refused bool, order string) error {
	columns, err := c.choose()
	if err != nil {
		return err
	}
	where, condition := "/disconnects", "lacks"
	if c.oneVHost {
		where += path(c.vhost)
	}
	if refused {
		condition = "has"
	}
	page, err := get[object](c, where+"?page=1&page_size=500&sort_reverse=true&sort="+order+"&"+condition+"=refused")
	if err != nil {
		return c.orMissing("", "", err)
	}
	return c.list(columns, objectsOf(page["items"]))
}

// disconnects prints how the last connections of a client have ended.
func (s *sheet) disconnects(client string) {
	s.tableAt("Last disconnect", pick(disconnectColumns, "ago outcome count address node reason"),
		"/disconnects?sort=at&sort_reverse=true&client="+url.QueryEscape(client))
}

// connectionsOf returns the connections of the client with a name or an address: of the vhost of -p, or else of all.
func (c *call) connectionsOf(name string) ([]object, error) {
	page, err := get[object](c, "/connections?page=1&page_size=500&search_in=client_name&use_regex=true&name="+
		url.QueryEscape("^"+regexp.QuoteMeta(name)+"($| -> )"))
	return slices.DeleteFunc(objectsOf(page["items"]), func(o object) bool {
		return clientName(o) != name && addressOf(o) != name && o["name"] != name || c.oneVHost && o["vhost"] != c.vhost
	}), err
}

func describeClient(c *call) error {
	name := c.args[0]
	connections, err := c.connectionsOf(name)
	if err != nil {
		return err
	}
	past, err := get[[]object](c, "/disconnects?client="+url.QueryEscape(name))
	if err != nil {
		return err
	}
	if name == "" || len(connections)+len(past) == 0 {
		return failed(exitData, "no client '%s' is connected, or has been lately", name)
	}
	return c.showSheet(object{"connections": connections, "disconnects": past}, func(s *sheet) {
		s.fact("Client", name)
		s.table("Connections", pick(clientColumns, "connection protocol user vhost node state age"), connections)
		s.disconnects(name)
		s.vhost = cmp.Or(text(slices.Concat(connections, past)[0], "vhost"), s.vhost)
		s.findings("client", name)
	})
}

func describeDevice(c *call) error {
	id := c.args[0]
	session, err := get[object](c, path("mqtt", "sessions", c.vhost, id))
	if err != nil {
		return c.orMissing("MQTT session", id, err)
	}
	return c.showSheet(session, func(s *sheet) {
		s.fact("Client id", id)
		s.fact("Connection", cmp.Or(text(session, "connection_details.name"), "offline"))
		s.fact("Messages", session["messages"])
		s.fact("Expiry", session["expiry_interval"])
		s.fact("Shared", namesOf("shared_subscriptions")(session))
		s.table("Subscriptions", members("filter qos"), objectsOf(session["subscriptions"]))
		s.disconnects(id)
		s.findings("client", id)
	})
}
