package mqctl

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

var verboseFlag = &cli.BoolFlag{Name: "verbose", Usage: "list all columns"}

var mqttVerbs = []verb{
	{name: "list_mqtt_connections", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists connections of MQTT, of all virtual hosts",
		columns: mqttConnectionColumns, defaults: "client_id conn_name",
		more:  "will_msg says whether the client has a will. retainer_pid is empty.",
		flags: []cli.Flag{verboseFlag},
		run: func(c *call) error {
			return c.listVerbosely("Listing MQTT connections ...", "/mqtt/connections")
		}},
	{name: "list_stomp_connections", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		about:   "Lists connections of STOMP, of all virtual hosts",
		columns: stompConnectionColumns, defaults: "session_id conn_name",
		flags: []cli.Flag{verboseFlag},
		run: func(c *call) error {
			return c.listVerbosely("Listing STOMP connections ...", "/stomp/connections")
		}},
	{name: "list_mqtt_sessions", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		warrenOnly: true,
		about:      "Lists the MQTT sessions of a virtual host, connected or not",
		columns:    mqttSessionColumns,
		defaults:   "client_id connected node expiry_interval subscription_count messages",
		more: `
The node leads the session's queue, and connection_node has the client. The expiry_interval is in seconds. A session
that ends with its connection is listed from its first subscription that is not shared.

    $ mqctl list_mqtt_sessions --client-id sensor-17 subscriptions shared_subscriptions`,
		flags: []cli.Flag{&cli.StringFlag{Name: "client-id",
			Usage: "only the session with this `ID`; shared_subscriptions is empty without this option"}},
		run: listMQTTSessions},
	{name: "list_mqtt_share_groups", tools: ctl | diagnostics, group: "Monitoring", args: "[<column>] ...",
		warrenOnly: true,
		about:      "Lists the groups of shared MQTT subscriptions in a virtual host",
		columns:    members("name filter consumers " + mqttQueueColumns),
		defaults:   "name filter consumers messages",
		more:       "The consumers are the connected members.",
		run: func(c *call) error {
			title := "Listing MQTT share groups in vhost '" + c.vhost + "' ..."
			return c.listOf(title, path("mqtt", "share-groups", c.vhost))
		}},
	{name: "delete_mqtt_session", tools: ctl, group: "Queues", args: "<client_id>",
		warrenOnly: true,
		about:      "Deletes an MQTT session with its subscriptions and messages",
		more:       "A connected client is disconnected. Its next connection has a new session.",
		run:        deleteMQTTSession},
}

// socketColumns are the columns that connections of MQTT and of STOMP share.
var socketColumns = append([]column{
	{"conn_name", from("name")},
	{"connection_state", from("state")},
	{"protocol", protocolTerm},
}, members("host port peer_host peer_port ssl ssl_protocol ssl_key_exchange ssl_cipher ssl_hash node vhost user")...)

var mqttConnectionColumns = append(append([]column{
	{"client_id", nil},
	{"pid", func(o object) any { return connectionPID(o, text(o, "name")) }},
	{"user_property", func(o object) any {
		t, _ := member(o, "client_properties.user_property").(object)
		return arguments(t)
	}},
	{"ssl_login_name", func(o object) any {
		if o["auth_mechanism"] == "EXTERNAL" {
			return o["user"]
		}
		return erlang("none")
	}},
}, socketColumns...), members(`recv_cnt recv_oct send_cnt send_oct send_pend clean_sess will_msg retainer_pid exchange
	prefetch messages_unconfirmed messages_unacknowledged session_expiry_interval`)...)

var stompConnectionColumns = append(append([]column{
	{"session_id", nil},
	{"connection", func(o object) any { return connectionPID(o, text(o, "name")) }},
	{"channel", func(o object) any {
		return channelPID(object{"node": o["node"], "number": o["channels"], "connection_details": o}) // both are 1
	}},
	{"auth_login", from("user")},
	{"peer_addr", from("peer_host")},
	{"client_properties", table("client_properties")},
}, socketColumns...), members("version implicit_connect auth_mechanism channels channel_max frame_max")...)

// protocolTerm returns the protocol of a connection as RabbitMQ's command line prints it.
func protocolTerm(o object) any {
	name := text(o, "protocol")
	at := strings.LastIndexByte(name, ' ')
	switch {
	case name == "AMQP 0-9-1":
		return erlang("{0,9,1}")
	case name == "AMQP 1-0":
		return erlang("{1,0}")
	case strings.Contains(name, "MQTT "):
		return erlang(fmt.Sprintf("{'%s',{%s}}", name[:at], strings.ReplaceAll(name[at+1:], "-", ",")))
	case strings.Contains(name, "STOMP "):
		return erlang(fmt.Sprintf("{'%s',%q}", name[:at], name[at+1:]))
	}
	return o["protocol"]
}

// listVerbosely is listOf for a verb with verboseFlag.
func (c *call) listVerbosely(title, where string) error {
	if c.flags.Bool("verbose") {
		c.args = nil
		for _, col := range c.verb.columns {
			c.args = append(c.args, col.name)
		}
	}
	return c.listOf(title, where)
}

// mqttQueueColumns are the columns that sessions and share groups have in common.
const mqttQueueColumns = "node persistent expiry_interval messages messages_ready messages_unacknowledged queues"

var mqttSessionColumns = append([]column{
	{"client_id", from("name")},
	{"conn_name", from("connection_details.name")},
	{"connection_node", from("connection_details.node")},
	{"user", from("connection_details.user")},
	{"subscriptions", func(o object) any {
		all, _ := o["subscriptions"].([]any)
		filters := make([]any, len(all))
		for i, s := range all {
			s, _ := s.(object)
			filters[i] = s["filter"]
		}
		return filters
	}},
}, members("shared_subscriptions subscription_count connected "+mqttQueueColumns)...)

func listMQTTSessions(c *call) error {
	title := "Listing MQTT sessions in vhost '" + c.vhost + "' ..."
	if !c.flags.IsSet("client-id") {
		return c.listOf(title, path("mqtt", "sessions", c.vhost))
	}
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("%s", title)
	id := c.flags.String("client-id")
	if id == "" { // the path would be that of the list
		return c.errNoMQTTSession(id)
	}
	session, err := get[object](c, path("mqtt", "sessions", c.vhost, id))
	if client.Refused(err) == http.StatusNotFound {
		return c.errNoMQTTSession(id)
	} else if err != nil {
		return err
	}
	return c.list(columns, []object{session})
}

func deleteMQTTSession(c *call) error {
	c.say("Deleting MQTT session '%s' in vhost '%s' ...", c.args[0], c.vhost)
	err := c.api.Delete(c, path("mqtt", "sessions", c.vhost, c.args[0]))
	if client.Refused(err) == http.StatusNotFound {
		return c.errNoMQTTSession(c.args[0])
	}
	return err
}

func (c *call) errNoMQTTSession(id string) error {
	return failed(exitData, "no MQTT session '%s' in vhost '%s'", id, c.vhost)
}
