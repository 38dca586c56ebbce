package mqctl

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var queueVerbs = []verb{
	{name: "purge_queue", tools: ctl, group: "Queues", args: "<queue>", about: "Deletes all ready messages of a queue",
		more: `
Unacknowledged messages stay. With --selector only the matching messages are deleted, and their number is printed.

    $ mqctl purge_queue orders --selector "region = 'test'"`,
		flags: []cli.Flag{selectorFlag},
		run:   purgeQueue},
	{name: "delete_queue", tools: ctl, group: "Queues", args: "<queue>", about: "Deletes a queue with its messages",
		more: `
The subscriptions of a stream are deleted with it. For --if-unused each of them is a consumer. A partitioned queue
supports neither --if-empty nor --if-unused.`,
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "if-empty", Aliases: []string{"e"}, Usage: "only if it has no ready messages"},
			&cli.BoolFlag{Name: "if-unused", Aliases: []string{"u"}, Usage: "only if it has no consumer"},
		},
		run: deleteQueue},
	{name: "peek", tools: queues, group: "Queues", args: "<queue> <position>",
		about: "Shows a message in a queue without removing it",
		more: `
Position 1 is the next message to be delivered. This works for all types of queues; RabbitMQ supports only quorum
queues. In a stream, position 1 is the oldest message; see also browse_stream.

    $ mqctl peek orders 1`,
		flags: []cli.Flag{partitionFlag},
		run:   peek},
}

func peek(c *call) error {
	name, position := c.args[0], c.args[1]
	if n, err := strconv.Atoi(position); err != nil || n < 1 {
		return c.badArguments(exitUsage, `"position value must be a positive integer"`)
	}
	c.say("Peeking at queue %s at position %s on node %s ...", name, position, c.nodeLabel())
	if ok, err := c.exists(path("queues", c.vhost, name)); err != nil {
		return err
	} else if !ok {
		return failed(exitUnavailable, "Target queue was not found in virtual host '%s'", c.vhost)
	}
	p, err := c.onePartition(name)
	if err != nil {
		return err
	}
	m, err := get[object](c, p.in(path("queues", c.vhost, name, "peek", position)+"?truncate=64"))
	if err != nil {
		return err
	}
	var rows [][]any
	add := func(key string, v any) { rows = append(rows, []any{key, v}) }
	properties, _ := m["properties"].(object) // the API sends [] if there are none
	for _, key := range slices.Sorted(maps.Keys(properties)) {
		if key != "headers" {
			add(key, properties[key])
		}
	}
	add("routing_keys", m["routing_key"])
	add("exchange", m["exchange"])
	add("payload (max 64 bytes)", m["payload"])
	headers, _ := properties["headers"].(object)
	for _, key := range slices.Sorted(maps.Keys(headers)) {
		add("header."+key, headers[key])
	}
	sent, _ := member(m, "amqp10.properties").(object)
	for _, key := range slices.Sorted(maps.Keys(sent)) {
		add("amqp10."+key, sent[key])
	}
	if c.format != "json" {
		c.format = cmp.Or(c.format, "pretty_table")
		return c.rows([]string{"keys", "values"}, rows)
	}
	message := object{}
	for _, r := range rows {
		message[r[0].(string)] = r[1]
	}
	message["routing_keys"] = []any{m["routing_key"]}
	return c.answer("", object{"message": message, "result": "ok"})
}

// notFound translates the error for a missing queue to the text of RabbitMQ's tools.
func notFound(err error) error {
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitData, "not_found")
	}
	return err
}

func deleteQueue(c *call) error {
	name, ifEmpty, ifUnused := c.args[0], c.flags.Bool("if-empty"), c.flags.Bool("if-unused")
	condition, query := "", "?"
	if ifEmpty {
		condition, query = " if queue is empty", "?if-empty=true&"
	}
	if ifUnused {
		if ifEmpty {
			condition += " and"
		}
		condition += " if queue is unused"
		query += "if-unused=true"
	}
	c.say("Deleting queue '%s' on vhost '%s'%s ...", name, c.vhost, condition)
	q, err := get[object](c, path("queues", c.vhost, name))
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitUsage, "Queue not found")
	}
	if q["partitions"] != nil && (ifEmpty || ifUnused) {
		return failed(exitUsage, "a partitioned queue supports neither --if-empty nor --if-unused")
	}
	if err == nil {
		err = c.api.Delete(c, path("queues", c.vhost, name)+query)
	}
	if client.Refused(err) == http.StatusBadRequest {
		if ready := text(q, "messages_ready"); ifEmpty && ready != "0" && ready != "" {
			return failed(exitUnavailable, "Queue is not empty")
		}
		if consumers := text(q, "consumers"); ifUnused && consumers != "0" && consumers != "" {
			return failed(exitUnavailable, "Queue is in use")
		}
	}
	if err != nil {
		return err
	}
	ready := text(q, "messages_ready")
	if ready == "" {
		ready = "0"
	}
	c.say("Queue was successfully deleted with %s ready messages", ready)
	if n := number(q["subscriptions"]); n > 0 {
		c.say("Deleted with the stream: %s", counted(n, "subscription"))
	}
	return nil
}

var connectionVerbs = []verb{
	{name: "close_connection", tools: ctl, group: "Connections", args: "<pid> <explanation>",
		about: "Closes one connection",
		flags: []cli.Flag{
			&cli.StringFlag{Name: "on", Usage: "the connection's `NODE`, because a name is unique only on its node"},
		},
		more: `
The client receives the explanation with reply code 320. Use the pid shown by list_connections, or the connection's
name.

    $ mqctl list_connections pid user peer_host
    $ mqctl close_connection '<warren@host.123.456.0>' 'going to bed'`,
		run: closeConnection},
	{name: "close_all_connections", tools: ctl, group: "Connections", args: "<explanation>",
		about: "Closes all connections of one virtual host, or of all",
		flags: []cli.Flag{
			&cli.BoolFlag{Name: "global", Usage: "of all virtual hosts"},
			&cli.IntFlag{Name: "limit", Usage: "maximum `NUMBER` of connections"},
			&cli.IntFlag{Name: "per-connection-delay", Usage: "pause after each connection, in `MILLISECONDS`"},
		},
		run: closeAllConnections},
	{name: "close_all_user_connections", tools: ctl, group: "Connections", args: "<username> <explanation>",
		about: "Closes all connections of a user",
		flags: []cli.Flag{
			&cli.IntFlag{Name: "limit", Usage: "maximum `NUMBER` of connections"},
			&cli.IntFlag{Name: "per-connection-delay", Usage: "pause after each connection, in `MILLISECONDS`"},
		},
		run: func(c *call) error {
			c.say("Closing connections of user %s, reason: %s...", c.args[0], c.args[1])
			_, err := c.closeMatching(c.args[1], func(o object) bool { return o["user"] == c.args[0] })
			return err
		}},
}

func closeConnection(c *call) error {
	id, why := c.args[0], c.args[1]
	c.say("Closing connection %s, reason: %s...", id, why)
	found, err := c.connections(func(o object) bool {
		name, node := text(o, "name"), c.flags.String("on")
		return (name == id || connectionPID(o, name) == id) && (node == "" || o["node"] == node)
	})
	isPID := strings.HasPrefix(id, "<") && strings.HasSuffix(id, ">")
	switch {
	case err != nil:
		return err
	case len(found) > 1:
		return failed(exitUsage, "%s and %s both have a connection %s; choose the node with --on",
			text(found[0], "node"), text(found[1], "node"), id)
	case len(found) == 0 && !isPID:
		return failed(exitUnavailable, "there is no connection %s; 'list_connections pid name' shows them", id)
	}
	_, err = c.closeConnections(found, why)
	return err
}

func closeAllConnections(c *call) error {
	global := c.flags.Bool("global")
	if global {
		node, err := c.node()
		if err != nil {
			return err
		}
		c.say("Closing all connections to node %s (across all vhosts), reason: %s...", node, c.args[0])
	} else {
		c.say("Closing all connections in vhost %s, reason: %s...", c.vhost, c.args[0])
	}
	n, err := c.closeMatching(c.args[0], func(o object) bool { return global || o["vhost"] == c.vhost })
	if err == nil {
		c.print("Closed %d connections", n)
	}
	return err
}

// closeMatching closes the connections that the function which selects, and returns their number.
func (c *call) closeMatching(why string, which func(object) bool) (closed int, err error) {
	found, err := c.connections(which)
	if err != nil {
		return 0, err
	}
	return c.closeConnections(found, why)
}

// connections returns the connections that the function which selects.
func (c *call) connections(which func(object) bool) ([]object, error) {
	all, err := get[[]object](c, "/connections?columns=name,node,user,vhost")
	return slices.DeleteFunc(all, func(o object) bool { return !which(o) }), err
}

// connectionPath returns the path of a connection in the API. A name is unique only on its node.
func connectionPath(o object) string {
	return path("connections", text(o, "name")) + "?node=" + url.QueryEscape(text(o, "node"))
}

// closeConnections closes connections up to the option --limit, and returns their number.
func (c *call) closeConnections(all []object, why string) (closed int, err error) {
	gone := map[string]bool{} // by path
	limit, delay := c.flags.Int("limit"), c.flags.Int("per-connection-delay")
	for _, o := range all {
		if limit > 0 && closed == limit {
			break
		}
		err := c.api.Do(c, client.Request{
			Method: http.MethodDelete,
			Path:   connectionPath(o),
			Header: http.Header{"X-Reason": {why}},
		})
		if client.Refused(err) == http.StatusNotFound {
			continue // already closed
		}
		if err != nil {
			return closed, fmt.Errorf("closed %d connections, then: %w", closed, err)
		}
		closed++
		gone[connectionPath(o)] = true
		if err := c.pause(delay); err != nil {
			return closed, err
		}
	}
	// Closing takes a handshake with the client. Wait for the handshakes, so that none of these connections is listed
	// after this command.
	return closed, c.await(closeTimeout, func() error {
		if len(gone) == 0 {
			return nil
		}
		left, err := c.connections(func(o object) bool { return gone[connectionPath(o)] })
		if len(left) > 0 {
			err = errors.New("clients have yet to agree")
		}
		return err
	})
}

const closeTimeout = 10 * time.Second
