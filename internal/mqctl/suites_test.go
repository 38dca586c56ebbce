package mqctl

import (
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A suite is the part of a client library's test suite that calls RabbitMQ's tools: the calls are those that the suites
// of the Java, Go and Ruby clients make, and the checks are those that these suites rely on.
type suite struct {
	*testing.T
	uri  string
	data string
}

func newSuite(t *testing.T) *suite {
	n := startNode(t)
	return &suite{t, "amqp://guest:guest@" + n.Addrs()[0].String(), n.Settings().DataDir}
}

// ctl runs a command of rabbitmqctl that has to succeed, and returns its output.
func (s *suite) ctl(args ...string) string {
	s.Helper()
	out, errs, status := mqctl(s.T, "rabbitmqctl", map[string]string{"WARREN_DATA_DIR": s.data}, "", args...)
	if status != 0 {
		s.Fatalf("rabbitmqctl %s ends with %d: %s", strings.Join(args, " "), status, errs)
	}
	return out
}

// fails runs a command of rabbitmqctl that has to fail.
func (s *suite) fails(args ...string) {
	s.Helper()
	_, _, status := mqctl(s.T, "rabbitmqctl", map[string]string{"WARREN_DATA_DIR": s.data}, "", args...)
	if status == 0 {
		s.Errorf("rabbitmqctl %s does not fail", strings.Join(args, " "))
	}
}

func (s *suite) dial(uri, name string) *amqp.Connection {
	s.Helper()
	c, err := amqp.DialConfig(uri, amqp.Config{Properties: amqp.Table{"connection_name": name}})
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { c.Close() })
	return c
}

func (s *suite) channel(c *amqp.Connection) *amqp.Channel {
	s.Helper()
	ch, err := c.Channel()
	if err != nil {
		s.Fatal(err)
	}
	return ch
}

// TestSuitesCloseConnections finds a connection by its name in the third column, and closes it by the pid in the first.
func TestSuitesCloseConnections(t *testing.T) {
	s := newSuite(t)
	mine, other := s.dial(s.uri, "mine"), s.dial(s.uri, "other")
	closed, otherClosed := mine.NotifyClose(make(chan *amqp.Error, 1)), other.NotifyClose(make(chan *amqp.Error, 1))
	pid := ""
	for line := range strings.Lines(s.ctl("list_connections", "-q", "pid", "peer_port", "client_properties")) {
		columns := strings.Split(line, "\t")
		if len(columns) == 3 && strings.Contains(columns[2], `"connection_name","mine"`) {
			pid = columns[0]
		}
	}
	if !regexp.MustCompile(`^<[^ ]+@[^ ]+\.\d+\.\d+\.\d+>$`).MatchString(pid) {
		t.Fatalf("the connection's pid is %q", pid)
	}
	s.ctl("close_connection", pid, "Closed via rabbitmqctl")
	if e := <-closed; e == nil || e.Code != 320 || !strings.Contains(e.Reason, "Closed via rabbitmqctl") {
		t.Errorf("closed with %v", e)
	}
	s.ctl("close_all_connections", "Closed via rabbitmqctl")
	if e := <-otherClosed; e == nil || e.Code != 320 {
		t.Errorf("closed with %v", e)
	}
}

// TestSuitesSetPolicies checks that a policy is in force for existing queues when the command returns.
func TestSuitesSetPolicies(t *testing.T) {
	s := newSuite(t)
	ch := s.channel(s.dial(s.uri, ""))
	if _, err := ch.QueueDeclare("q", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	s.ctl("set_policy", "--priority", "1", "short", "^q", `{"max-length":1}`)
	if out := s.ctl("list_queues", "-q", "name", "policy"); out != "name\tpolicy\nq\tshort\n" {
		t.Errorf("the queue's policy: %q", out)
	}
	s.ctl("clear_policy", "short")
	s.fails("clear_policy", "short")
	s.ctl("delete_queue", "q")
	s.fails("delete_queue", "q")
}

func TestSuitesSetUpUsers(t *testing.T) {
	s := newSuite(t)
	s.ctl("delete_user", "test") // it does not exist: scripts begin with this
	s.ctl("add_user", "test", "pw")
	s.ctl("set_user_tags", "test", "administrator", "management")
	s.ctl("add_vhost", "/test")
	s.ctl("add_vhost", "rabbit/hole", "--default-queue-type", "quorum")
	s.ctl("set_permissions", "-p", "/test", "test", "configure.*", "write.*", "read.*")
	s.ctl("set_permissions", "test", ".*", ".*", ".*")
	uri := strings.Replace(s.uri, "guest:guest", "test:pw", 1)
	ch := s.channel(s.dial(uri+"/%2Ftest", ""))
	if _, err := ch.QueueDeclare("configure-me", false, true, false, false, nil); err != nil {
		t.Errorf("what is allowed is refused: %v", err)
	}
	if _, err := ch.QueueDeclare("other", false, true, false, false, nil); err == nil {
		t.Error("what is not allowed works")
	}
	s.ctl("set_topic_permissions", "--help")
	s.ctl("set_topic_permissions", "-p", "/test", "test", "amq.topic", "^a", "^b")
	s.ctl("clear_topic_permissions", "-p", "/test", "test")
	s.ctl("clear_permissions", "-p", "/test", "test")
	if _, err := amqp.Dial(uri + "/%2Ftest"); err == nil {
		t.Error("a user without permissions may use a vhost")
	}
	s.ctl("delete_vhost", "/test")
	s.ctl("delete_user", "test")
	s.ctl("set_cluster_name", "rabbitmq@localhost")
	s.ctl("enable_feature_flag", "all")
	s.ctl("status")
	for _, program := range []string{"rabbitmq-plugins"} {
		env := map[string]string{"WARREN_DATA_DIR": s.data}
		_, errs, status := mqctl(t, program, env, "", "enable", "rabbitmq_management",
			"rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_federation", "rabbitmq_federation_management")
		if status != 0 {
			t.Errorf("%s: %d, %s", program, status, errs)
		}
	}
	s.ctl("eval", "supervisor2:terminate_child(rabbit_mgmt_sup_sup, rabbit_mgmt_sup), "+
		"application:set_env(rabbitmq_management, "+
		"sample_retention_policies, [{global, [{605, 1}]}]), rabbit_mgmt_sup_sup:start_child().")
}

// TestSuitesRaiseAlarms checks that publishers are blocked and unblocked by the watermark, and by alarms that are set
// manually.
func TestSuitesRaiseAlarms(t *testing.T) {
	s := newSuite(t)
	c := s.dial(s.uri, "")
	blocked := c.NotifyBlocked(make(chan amqp.Blocking, 1))
	ch := s.channel(c)
	// a connection is only blocked after it has published
	if err := ch.Publish("", "nowhere", false, false, amqp.Publishing{}); err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare("", false, true, true, false, nil); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		args   []string
		active bool
		reason string
	}{
		{[]string{"set_vm_memory_high_watermark", "0.000000001"}, true, "low on memory"},
		{[]string{"set_vm_memory_high_watermark", "0.4"}, false, ""},
		{[]string{"eval", "rabbit_alarm:set_alarm({{resource_limit, disk, node()}, []})."}, true, "low on disk"},
		{[]string{"eval", "rabbit_alarm:clear_alarm({resource_limit, disk, node()})."}, false, ""},
	} {
		s.ctl(tt.args...)
		if b := <-blocked; b.Active != tt.active || b.Reason != tt.reason {
			t.Errorf("after %v: %+v", tt.args, b)
		}
	}
}

func TestSuitesChangeSettings(t *testing.T) {
	s := newSuite(t)
	s.ctl("eval", "application:set_env(rabbit, channel_max, 17).")
	if c := s.dial(s.uri, ""); c.Config.ChannelMax != 17 {
		t.Errorf("clients are offered %d channels", c.Config.ChannelMax)
	}
	before := strings.TrimSpace(s.ctl("eval", "{ok, V} = application:get_env(rabbit, loopback_users), V."))
	if before != `[<<"guest">>]` {
		t.Errorf("loopback users are %s", before)
	}
	s.ctl("eval", "application:set_env(rabbit, loopback_users, []).")
	s.ctl("eval", "application:set_env(rabbit, loopback_users, "+before+").")
	after := strings.TrimSpace(s.ctl("eval", "{ok, V} = application:get_env(rabbit, loopback_users), V."))
	if after != before {
		t.Errorf("loopback users are %s", after)
	}
}

// TestSuitesRestart checks that the port accepts clients when start_app returns.
func TestSuitesRestart(t *testing.T) {
	s := newSuite(t)
	s.ctl("stop_app")
	if _, err := amqp.Dial(s.uri); err == nil {
		t.Error("a stopped broker accepts clients")
	}
	s.ctl("start_app")
	s.dial(s.uri, "")
}

func TestSuitesTrace(t *testing.T) {
	s := newSuite(t)
	ch := s.channel(s.dial(s.uri, ""))
	q, err := ch.QueueDeclare("", false, true, true, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := ch.QueueBind(q.Name, "publish.#", "amq.rabbitmq.trace", false, nil); err != nil {
		t.Fatal(err)
	}
	got, err := ch.Consume(q.Name, "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	publish := func(body string) {
		if err := ch.Publish("amq.direct", "", false, false, amqp.Publishing{Body: []byte(body)}); err != nil {
			t.Fatal(err)
		}
		// the publish has been handled
		if _, err := ch.QueueDeclarePassive(q.Name, false, true, true, false, nil); err != nil {
			t.Fatal(err)
		}
	}
	publish("before")
	s.ctl("trace_on")
	publish("traced")
	s.ctl("trace_off")
	publish("after")
	s.ctl("trace_on")
	publish("again")
	for _, want := range []string{"traced", "again"} {
		if m := <-got; string(m.Body) != want || m.RoutingKey != "publish.amq.direct" {
			t.Errorf("traced %s %q, want %q", m.RoutingKey, m.Body, want)
		}
	}
}

// TestReport checks that a report contains the output of other commands, for each virtual host.
func TestReport(t *testing.T) {
	s := newSuite(t)
	s.ctl("add_vhost", "shop")
	out := s.ctl("report")
	for _, part := range []string{
		"Free disk space: ", "Cluster name: ", "Application environment of the node",
		"Listing queues for vhost shop", `Listing runtime parameters for vhost "shop"`,
	} {
		if !strings.Contains(out, part) {
			t.Errorf("%q is not in the report:\n%s", part, out)
		}
	}
	if strings.Contains(out, "Free disk space: 0.0 gb") {
		t.Error("a node that has just started does not know how much of the disk is free")
	}
}
