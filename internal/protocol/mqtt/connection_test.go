package mqtt_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

func number(p mqttclient.Property, n uint32) []byte { return mqttclient.AppendNumber(nil, p, n) }

func TestConnect(t *testing.T) { bubble.Run(t, testConnect) }

func testConnect(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("mqtt.max_keep_alive_seconds = 60")).Node(0)
	api(t, n, "PUT", "vhosts/other", "")
	api(t, n, "PUT", "permissions/other/guest", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	for name, c := range map[string]struct {
		options
		code mqttclient.Code
	}{
		"3.1":                      {options{Version: mqttclient.V31, ClientID: "a"}, 0},
		"3.1.1 without an id":      {options{Version: mqttclient.V311}, 0},
		"3.1.1, persistent, no id": {options{Version: mqttclient.V311, Resume: true}, 2},
		"an unknown version":       {options{Version: 2}, 1},
		"a vhost in the name":      {options{User: "other:guest", Password: "guest"}, 0},
		"an unknown vhost":         {options{User: "none:guest", Password: "guest"}, mqttclient.NotAuthorized},
		"a long id":                {options{ClientID: strings.Repeat("i", 234)}, mqttclient.ClientIDNotValid},
		"the longest id":           {persistent(strings.Repeat("i", 233)), 0},
		"the id of a group":        {options{ClientID: "$share/g/"}, mqttclient.ClientIDNotValid},
		"a Receive Maximum of 0": {options{Properties: number(mqttclient.ReceiveMaximum, 0)},
			mqttclient.ProtocolError},
		"a will with a wildcard":  {options{Will: new(message("a/#", "", 0))}, mqttclient.TopicNameInvalid},
		"enhanced authentication": {options{Properties: []byte{0x15, 0, 1, 'x'}}, mqttclient.BadAuthenticationMethod},
	} {
		equal(t, name, try(t, n, c.options).connack.Code(), c.code)
	}
	granted := connect(t, n, options{KeepAlive: 120, Expiry: 1 << 31}).connack.Properties
	id, _ := granted.Find(mqttclient.AssignedClientID)
	equal(t, "an id is assigned", len(id.Data) > 0, true)
	equal(t, "the keep alive", granted.Number(mqttclient.ServerKeepAlive, 0), 60)
	equal(t, "the expiry", granted.Number(mqttclient.SessionExpiry, 0), 86400)
}

func TestAnonymousLoginCanBeForbidden(t *testing.T) {
	bubble.Run(t, testAnonymousLoginCanBeForbidden)
}

func testAnonymousLoginCanBeForbidden(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("mqtt.allow_anonymous = false")).Node(0)
	equal(t, "no name", try(t, n, options{}).connack.Code(), mqttclient.BadUserNameOrPassword)
	connect(t, n, options{User: "guest"})
}

func TestPortChoosesTheVHost(t *testing.T) { bubble.Run(t, testPortChoosesTheVHost) }

func testPortChoosesTheVHost(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	_, port, _ := net.SplitHostPort(addrOf(n))
	api(t, n, "PUT", "global-parameters/mqtt_port_to_vhost_mapping", fmt.Sprintf(`{"value": {%q: "none"}}`, port))
	equal(t, "the mapped vhost", try(t, n, options{}).connack.Code(), mqttclient.NotAuthorized)
	connect(t, n, options{User: "/:guest", Password: "guest"})
}

// A bad packet ends its connection with the specification's code, and publishes the will.
func TestBadPackets(t *testing.T) { bubble.Run(t, testBadPackets) }

func testBadPackets(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("max_message_size = 1000")).Node(0)
	watcher := connect(t, n, options{})
	watcher.subscribe(1, "will")
	encode := func(p mqttclient.Publish) string {
		return string(append(p.AppendHead(nil, mqttclient.V5, len(p.Payload)), p.Payload...))
	}
	alias := func(topic string, alias uint32) string {
		return encode(mqttclient.Publish{Topic: []byte(topic), Properties: number(mqttclient.TopicAlias, alias)})
	}
	for name, c := range map[string]struct {
		raw  string
		code mqttclient.Code
	}{
		"a second CONNECT":        {string(options{}.Packet()), mqttclient.ProtocolError},
		"a packet of servers":     {mqttclient.Pingresp, mqttclient.ProtocolError},
		"reserved flags":          {"\xc1\x00", mqttclient.MalformedPacket},
		"a PINGREQ with a body":   {"\xc0\x01\x00", mqttclient.MalformedPacket},
		"a length of five bytes":  {"\x30\xff\xff\xff\xff\x01", mqttclient.MalformedPacket},
		"a length over the limit": {"\x30\xff\xff\xff\x7f", mqttclient.PacketTooLarge},
		"a large payload":         {encode(message("t", strings.Repeat("x", 1001), 0)), mqttclient.PacketTooLarge},
		"a lying topic length":    {"\x30\x03\x00\x09a", mqttclient.MalformedPacket},
		"QoS 3":                   {"\x36\x06\x00\x01a\x00\x01\x00", mqttclient.MalformedPacket},
		"packet identifier 0":     {encode(message("t", "", 1)), mqttclient.ProtocolError},
		"a wildcard in a topic":   {encode(message("a/+", "", 0)), mqttclient.TopicNameInvalid},
		"a topic that is no text": {encode(message("a\xff", "", 0)), mqttclient.MalformedPacket},
		"a long topic at QoS 0":   {encode(message(strings.Repeat("t", 256), "", 0)), mqttclient.TopicNameInvalid},
		"no topic":                {encode(message("", "", 0)), mqttclient.ProtocolError},
		"alias 0":                 {alias("t", 0), mqttclient.TopicAliasInvalid},
		"alias 17":                {alias("t", 17), mqttclient.TopicAliasInvalid},
		"an unknown alias":        {alias("", 1), mqttclient.ProtocolError},
		"no filter":               {"\x82\x03\x00\x01\x00", mqttclient.ProtocolError},
		"a bad filter":            {"\x82\x08\x00\x01\x00\x00\x02a#\x00", mqttclient.MalformedPacket},
		"a padded length":         {"\xc0\x80\x00", mqttclient.MalformedPacket},
		"No Local in a group":     {"\x82\x10\x00\x01\x00\x00\x0a$share/g/t\x04", mqttclient.ProtocolError},
		"a late expiry": {
			string(mqttclient.Disconnect(0, number(mqttclient.SessionExpiry, 5))), mqttclient.ProtocolError,
		},
	} {
		bubble.Case(t, name, func(t *testing.T) {
			d := connect(t, n, options{Will: new(message("will", name, 1))})
			d.Write([]byte(c.raw))
			d.ended(c.code)
			watcher.gets("will=" + name + " 1")
		})
	}
}

func TestFirstPacketMustBeConnect(t *testing.T) { bubble.Run(t, testFirstPacketMustBeConnect) }

func testFirstPacketMustBeConnect(t *testing.T) {
	nc, err := bubble.Dial(t, addrOf(warrentest.Start(bubble.Host{TB: t}).Node(0)))
	must(t, err)
	defer nc.Close()
	nc.Write([]byte(mqttclient.Pingreq))
	if r, err := mqttclient.New(nc, 0).Next(); err == nil {
		t.Fatalf("got a %s", r.Type)
	}
}

func TestWill(t *testing.T) { bubble.Run(t, testWill) }

func testWill(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	watcher := connect(t, n, options{})
	watcher.subscribe(2, "will")
	with := func(body string, o options) options {
		o.Will = new(message("will", body, 2))
		return o
	}
	delayed := func(body, id string) options {
		o := with(body, persistent(id))
		o.Will.Properties = number(mqttclient.WillDelay, 3000)
		return o
	}
	connect(t, n, with("orderly", options{})).leave()
	must(t, connect(t, n, with("asked for", options{})).Disconnect(mqttclient.DisconnectWithWill, nil))
	watcher.gets("will=asked for 2")
	connect(t, n, with("hung up", options{})).Close()
	watcher.gets("will=hung up 2")
	connect(t, n, with("silent", options{KeepAlive: 1}))
	watcher.gets("will=silent 2")

	first := connect(t, n, delayed("back in time", "d"))
	second := connect(t, n, delayed("session ended", "d"))
	first.ended(mqttclient.SessionTakenOver)
	second.Close()
	connect(t, n, options{ClientID: "d"})
	watcher.gets("will=session ended 2")
}

// A client that hangs up and connects again at once loses none of its last packets, the DISCONNECT among them.
func TestQuickReconnect(t *testing.T) { bubble.Run(t, testQuickReconnect) }

func testQuickReconnect(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	watcher := connect(t, n, options{})
	watcher.subscribe(0, "will", "last")
	with := options{ClientID: "d", Will: new(message("will", "", 0))}
	for _, qos := range []uint8{0, 1} { // a PUBACK meets the closed socket
		for round := range 30 {
			d := connect(t, n, with)
			var last []byte
			for id := range uint16(20) { // more than one read takes
				p := mqttclient.Publish{Topic: []byte("filler"), QoS: qos, ID: id + 1}
				last = append(p.AppendHead(last, mqttclient.V5, 1000), make([]byte, 1000)...)
			}
			d.Write(last)
			d.Publish(message("last", fmt.Sprint(round), 0))
			d.leave()
			d.Close()
			connect(t, n, options{ClientID: "d"}).leave()
			watcher.gets(fmt.Sprintf("last=%d 0", round))
		}
	}
}

func TestPermissions(t *testing.T) { bubble.Run(t, testPermissions) }

func testPermissions(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	permit(t, n, "owner", `^own\.`, `^own\.`)
	permit(t, n, "other", `^other\.`, `^other\.`)
	as := func(user string, o options) options {
		o.User = user
		return o
	}
	owner := connect(t, n, as("owner", persistent("device")))
	equal(t, "the SUBACK", owner.subscribe(1, "own/#", "#", "$share/g/#"), []mqttclient.Code{1, 0x87, 0x87})
	for qos := uint8(1); qos <= 2; qos++ {
		equal(t, "a foreign topic", owner.publish(retained("other/t", "x", qos)), mqttclient.NotAuthorized)
	}
	other := connect(t, n, as("other", options{}))
	other.subscribe(1, "other/#")
	other.publish(message("other/end", "", 1))
	other.gets("other/end= 1")

	equal(t, "another's session", try(t, n, as("other", persistent("device"))).connack.Code(), mqttclient.NotAuthorized)
	owner.ping()
	permitTopics(t, n, "owner", "", "^$")
	owner.ended(mqttclient.AdministrativeAction)
	equal(t, "a revoked subscription", try(t, n, as("owner", persistent("device"))).connack.Code(),
		mqttclient.NotAuthorized)
	connect(t, n, as("owner", options{ClientID: "device"}))

	must(t, other.Publish(message("own/t", "", 0)))
	other.ended(mqttclient.NotAuthorized)

	api(t, n, "PUT", "permissions/%2F/other", `{"configure": "", "write": "^amq.topic$", "read": ""}`)
	sensor := connect(t, n, as("other", persistent("sensor")))
	equal(t, "the expiry without a queue", sensor.connack.Properties.Number(mqttclient.SessionExpiry, 9), 0)
	equal(t, "its publish", sensor.publish(message("other/t", "", 2)), mqttclient.NoMatchingSubscribers)
}

// With the permissions that docs/reference/mqtt.md recommends, a user cannot touch the sessions of another.
func TestUsersKeepTheirSessions(t *testing.T) { bubble.Run(t, testUsersKeepTheirSessions) }

func testUsersKeepTheirSessions(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	for _, user := range []string{"alice", "eve"} {
		permit(t, n, user, `^devices\.{username}\.`, `^devices\.{username}\.`)
		own := `^mqtt-subscription-` + user + `-.*qos[01]$`
		api(t, n, "PUT", "permissions/%2F/"+user,
			fmt.Sprintf(`{"configure": %q, "write": %[2]q, "read": %[2]q}`, own, own+`|^amq\.topic$`))
	}
	for _, o := range []options{{ClientID: "alice-1"}, persistent("alice-2")} {
		o.User = "alice"
		alice := connect(t, n, o)
		alice.subscribe(1, "devices/alice/#")
		for _, resume := range []bool{false, true} {
			eve := try(t, n, options{User: "eve", ClientID: o.ClientID, Resume: resume})
			equal(t, "eve with the id "+o.ClientID, eve.connack.Code(), mqttclient.NotAuthorized)
		}
		alice.ping()
	}
	// A client that only publishes has no queue. Eve gets its id, but neither disconnects it nor fires its will.
	watcher, will := connect(t, n, options{ClientID: "watcher"}), message("devices/alice/status", "gone", 1)
	watcher.subscribe(1, "devices/#")
	sensor := connect(t, n, options{User: "alice", ClientID: "alice-4", Will: &will})
	will = message("devices/eve/status", "gone", 1)
	connect(t, n, options{User: "eve", ClientID: "alice-4", Will: &will})
	sensor.ping()
	connect(t, n, options{User: "eve", ClientID: "alice-4"}) // which takes over her own connection
	first, err := watcher.Next()
	must(t, err)
	equal(t, "the first will", string(first.Topic), "devices/eve/status")
	sensor.ping()

	eve := persistent("alice-3")
	eve.User = "eve"
	connect(t, n, eve).leave()
	equal(t, "eve has left a session", hasQueue(t, n, "alice-3qos1"), false)
}

// The refusal of one message keeps its place among the acknowledgements.
func TestAcknowledgementsKeepTheirOrder(t *testing.T) {
	bubble.Run(t, testAcknowledgementsKeepTheirOrder)
}

func testAcknowledgementsKeepTheirOrder(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	ch := channel(t, n)
	full := amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"}
	for name, args := range map[string]amqp.Table{"disk": nil, "full": full} {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		must(t, err, ch.QueueBind(name, name, "amq.topic", false, nil))
	}
	cases := []struct {
		topic string
		code  mqttclient.Code
	}{
		{"disk", 0}, {strings.Repeat("t", 256), mqttclient.TopicNameInvalid},
		{"nobody", mqttclient.NoMatchingSubscribers},
		{"full", mqttclient.QuotaExceeded}, {"disk", 0},
	}
	d := connect(t, n, options{})
	var all []byte
	for i, c := range cases {
		p := mqttclient.Publish{Topic: []byte(c.topic), QoS: 1, ID: uint16(1 + i), Retain: i == 0}
		all = p.AppendHead(all, mqttclient.V5, 0)
	}
	d.Write(all)
	for i, c := range cases {
		r := d.expect(mqttclient.TypePuback)
		equal(t, c.topic, [2]int{int(r.ID), int(r.Code())}, [2]int{1 + i, int(c.code)})
	}
	for _, o := range []options{{}, persistent("l")} {
		d := connect(t, n, o)
		equal(t, "a full queue at QoS 2", d.publish(message("full", "", 2)), mqttclient.QuotaExceeded)
		d.lastID--
		equal(t, "the same identifier again", d.publish(message("disk", "", 2)), mqttclient.Success)
	}
	wait.Until(t, "four messages arrive", func() bool {
		q, _ := ch.QueueDeclarePassive("disk", true, false, false, false, nil)
		return q.Messages == 4
	})
}

// During an alarm publishes wait in order, while the same connection still gets messages and acknowledges them.
func TestAlarmHoldsPublishes(t *testing.T) { bubble.Run(t, testAlarmHoldsPublishes) }

func testAlarmHoldsPublishes(t *testing.T) {
	b := warrentest.Start(bubble.Host{TB: t})
	d := connect(t, b.Node(0), options{Properties: number(mqttclient.ReceiveMaximum, 1)})
	d.subscribe(1, "t")
	d.publish(message("t", "1", 1))
	d.publish(message("t", "2", 1))
	b.Block()
	held := message("t", "3", 1)
	held.ID, held.Properties = 9, number(mqttclient.TopicAlias, 1)
	must(t, d.Publish(held))
	held.ID, held.Topic, held.Payload = 10, nil, []byte("4")
	must(t, d.Publish(held))
	d.gets("t=1 1", "t=2 1")
	d.ping()
	b.Unblock()
	equal(t, "the PUBACKs", [2]uint16{d.expect(mqttclient.TypePuback).ID, d.expect(mqttclient.TypePuback).ID},
		[2]uint16{9, 10})
	d.gets("t=3 1", "t=4 1")
}

func TestTheBrokerSaysWhyItDisconnects(t *testing.T) {
	bubble.Run(t, testTheBrokerSaysWhyItDisconnects)
}

func testTheBrokerSaysWhyItDisconnects(t *testing.T) {
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d := connect(t, n, persistent("d"))
	api(t, n, "DELETE", queuePath("dqos1"), "")
	d.ended(mqttclient.AdministrativeAction)
	d = connect(t, n, persistent("d"))
	equal(t, "the session is present", d.connack.SessionPresent, false)
	n.Stop()
	d.ended(mqttclient.ServerShuttingDown)
}
