package mqctl

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// fillKafka gives the topic orders 2, 3 and 0 records. The group billing has a member, and the group a/b has none.
func fillKafka(t *testing.T, addr string) {
	c := kafkarequest.Dial(t, addr)
	c.CreateTopic("orders", 3, "retention.ms", "123456789")
	producer := c.NewProducer()
	c.Produce("orders", 0, producer, 0, "a", "b")
	c.Produce("orders", 1, producer, 0, "c", "d", "e")
	c.Commit("billing", "orders", 0, 1)
	c.Commit("billing", "orders", 1, 1)
	c.Commit("a/b", "orders", 0, 99)
	c.Join("billing", "orders", 1, 2, 7)
}

// outputOf runs a command line, and returns all that it prints.
func outputOf(t *testing.T, url, line string) string {
	out, errs, _ := mqctl(t, "mqctl", nil, "", append([]string{"--url=" + url, "-s"}, strings.Fields(line)...)...)
	return out + errs
}

// bodyOf returns the status and the body of a response. The password of a user is the user's name.
func bodyOf(t *testing.T, user, method, url string) string {
	t.Helper()
	req, _ := http.NewRequest(method, url, nil)
	req.SetBasicAuth(user, user)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return fmt.Sprintf("%d %s", resp.StatusCode, body)
}

const (
	kafkaGroupRows  = "a/b\tEmpty\t0\t[orders]\t0\nbilling\tStable\t1\t[orders]\t3\n"
	kafkaOffsetRows = "orders\t0\t1\t2\t1\t\norders\t1\t1\t3\t2\ttester\norders\t2\t\t0\t\ttester\n"
)

func TestKafkaGroups(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	prometheus, kafka, api := freeport.Addr(), freeport.Addr(), ""
	startNode(t, func(cfg *config.Config) { // warrentest has no metrics
		cfg.Prometheus.IP, cfg.Prometheus.Port, _ = strings.Cut(prometheus, ":")
		cfg.PortsOf("kafka").Listeners = []config.Listener{{Name: "test", Addr: kafka}}
		api = "http://guest:guest@127.0.0.1:" + cfg.Management.Port
	})
	run := func(cases [][2]string) {
		t.Helper()
		for _, c := range cases {
			if got := outputOf(t, api, c[0]); !strings.Contains(got, c[1]) || c[1] == "" && got != "" {
				t.Errorf("%s: %q, want %q", c[0], got, c[1])
			}
		}
	}
	run([][2]string{{"list_kafka_groups", ""}, {"delete_kafka_group none", "no Kafka group 'none' in vhost '/'"}})
	c := kafkarequest.Dial(t, kafka)
	c.CreateTopic("ledger", 1)
	c.Transact("tx", "ledger", 0, "open")
	run([][2]string{
		{"list_kafka_transactions id state streams timeout_seconds", "tx\tOngoing\t[ledger-0]\t3600\n"},
		{"abort_kafka_transaction tx", ""}, {"list_kafka_transactions", ""},
		{"abort_kafka_transaction tx", "'tx' has no open transaction"},
	})
	c.DeleteTopic("ledger")
	fillKafka(t, kafka)
	run([][2]string{
		{"list_kafka_groups", kafkaGroupRows},
		{"list_kafka_groups name user protocol_type protocol", "billing\tguest\tconsumer\trange\n"},
		{"list_kafka_group_offsets --group billing", kafkaOffsetRows},
		{"list_kafka_group_offsets --group a/b stream offset lag", "orders-0\t99\t0\n"},
		{"list_kafka_group_members --group billing", "tester\t127.0.0.1\t[orders:1, orders:2]\n"},
		{"list_kafka_group_members --group none", "no Kafka group 'none'"},
		{"list_kafka_group_members", "--group"},
		{"list_connections user protocol channels", "guest\tKafka\t0\n"},
		{"listeners", "protocol: kafka, purpose: Kafka"},
		{"check_protocol_listener kafka", "kafka"},

		{"add_user stranger stranger", ""}, {"set_user_tags stranger management", ""},
		{"set_permissions stranger ^$ ^$ ^a/b$", ""},
		{"add_user watcher watcher", ""}, {"set_user_tags watcher monitoring", ""},
		{"set_permissions watcher ^$ ^$ ^$", ""},
		{"add_user outsider outsider", ""}, {"set_user_tags outsider monitoring", ""},
	})

	const names, lag = "kafka/groups?columns=name", "stream/lag?columns=kind,name,stream,lag"
	const ofAB = `{"kind":"kafka_group","name":"a/b","stream":"orders-0","lag":0}`
	for _, c := range [][4]string{
		{"stranger", "GET", names, `200 [{"name":"a/b"}]`},
		{"stranger", "GET", "kafka/groups/%2F?columns=name", `200 [{"name":"a/b"}]`},
		{"stranger", "GET", lag, "200 [" + ofAB + "]"},
		{"stranger", "GET", "kafka/groups/%2F/a%2Fb", "200 "},
		{"stranger", "GET", "kafka/groups/%2F/billing", "401 "},
		{"stranger", "DELETE", "kafka/groups/%2F/a%2Fb", "401 "},
		{"watcher", "GET", names, `200 [{"name":"a/b"},{"name":"billing"}]`},
		{"watcher", "DELETE", "kafka/groups/%2F/a%2Fb", "401 "},
		{"outsider", "GET", names, "200 []"},
		{"outsider", "GET", "kafka/groups/%2F/billing", "401 "},
		{"guest", "DELETE", "kafka/groups/%2F/billing", "409 "},
		{"guest", "GET", "stream/super-streams/%2F/orders/lag?columns=name,offset,lag",
			`200 [{"name":"a/b","offset":99,"lag":0},{"name":"billing","offset":1,"lag":1},` +
				`{"name":"billing","offset":1,"lag":2}]`},
	} {
		if got := bodyOf(t, c[0], c[1], api+"/api/"+c[2]); !strings.HasPrefix(got, c[3]) {
			t.Errorf("%s %s by %s: %s, want %s", c[1], c[2], c[0], got, c[3])
		}
	}

	const second = `{vhost="/",group="billing",topic="orders",partition="1",queue="orders-1"}`
	perGroup := []string{
		`warren_kafka_group_members{vhost="/",group="billing"} 1`,
		"warren_kafka_group_offset" + second + " 1", "warren_kafka_group_offset_lag" + second + " 2",
	}
	for path, want := range map[string][]string{
		"": {
			`warren_kafka_groups{vhost="/",state="Stable"} 1`, `warren_kafka_group_members{vhost="/"} 1`,
			`warren_kafka_group_offset_lag{vhost="/"} 2`, `warren_connections{protocol="kafka"} 2`,
		},
		"/per-object": perGroup,
		"/detailed?family=warren_kafka_group_metrics": perGroup,
	} {
		got := bodyOf(t, "", "GET", "http://"+prometheus+"/metrics"+path)
		for _, line := range want {
			if !strings.Contains(got, "\n"+line+"\n") {
				t.Errorf("/metrics%s lacks %s", path, line)
			}
		}
		if strings.Contains(got, `partition="2"`) {
			t.Errorf("/metrics%s has a partition without an offset", path)
		}
	}

	run([][2]string{
		{"delete_kafka_group billing", "the group has members"},
		{"delete_kafka_group a/b", ""},
		{"list_kafka_group_offsets --group a/b", "no Kafka group 'a/b'"},
	})
}

// The settings of a topic are an argument of its streams, which every tool for queues has to keep.
func TestTopicSettingsSurvive(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	from, to := warrentest.Start(t), warrentest.Start(t)
	c := kafkarequest.Dial(t, from.KafkaAddr())
	c.CreateTopic("orders", 2, "retention.ms", "123456789")
	c.CreateTopic("plain", 1)
	c.Commit("billing", "orders", 0, 0)
	file := filepath.Join(t.TempDir(), "definitions.json")
	for _, step := range []struct {
		*warrentest.Broker
		line, want string
	}{
		{from, `alter_queue orders-0 {"x-max-length-bytes":1000000}`, ""},
		{from, `alter_queue orders-0 {"x-topic-config":{"retention.ms":"soon"}}`, "invalid arg 'x-topic-config'"},
		{from, `alter_queue orders-0 {"x-topic-confi":{}}`, "did you mean x-topic-config?"},
		{from, `alter_queue orders-0 {"x-compat":true}`, "did you mean x-compact?"},
		{from, `declare queue name=old durable=true arguments={"x-queue-type":"stream",` +
			`"x-topic-config":{"retention.ms":"5000"}}`, ""},
		{from, "publish routing_key=plain-0 payload=a", ""},
		{from, `alter_queue plain-0 {"x-compact":true}`, "--drop-messages allows that"},
		{from, "rename_queue old new", ""},
		{from, "add_super_stream own --routing kafka", ""},
		{from, "export_definitions " + file, ""},
		{to, "import_definitions " + file, ""},
		{to, "list_exchanges name arguments", `{"x-super-stream-routing","kafka"}`},
	} {
		got := outputOf(t, step.ManagementURL(), step.line)
		if !strings.Contains(got, step.want) || step.want == "" && strings.Contains(got, "Error") {
			t.Errorf("%s: %q, want %q", step.line, got, step.want)
		}
	}
	if got := outputOf(t, to.ManagementURL(), "list_exchanges name"); strings.Contains(got, "amq.kafka") {
		t.Errorf("the coordinator was imported:\n%s", got)
	}
	if got := outputOf(t, from.ManagementURL(), "doctor"); strings.Contains(got, "x-topic-config") {
		t.Errorf("doctor says:\n%s", got)
	}
	c = kafkarequest.Dial(t, to.KafkaAddr())
	for topic, want := range map[string]string{"orders": "123456789", "plain": "604800000", "new": "5000"} {
		if got := c.Setting(topic, "retention.ms"); got != want {
			t.Errorf("retention.ms of %s is %s after the import, want %s", topic, got, want)
		}
	}
}

// The coordinator and the partitions have their leaders on different nodes, and each node gives the same answers.
func TestKafkaGroupsInCluster(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	long.SkipIfShort(t)
	b := warrentest.Start(t, warrentest.Nodes(3))
	fillKafka(t, b.KafkaAddr())
	check := func(nodes ...int) {
		t.Helper()
		for _, i := range nodes {
			url := b.Node(i).ManagementURL()
			wait.UntilNil(t, "a node shows each group once", func() error {
				got := outputOf(t, url, "list_kafka_groups") +
					outputOf(t, url, "list_kafka_group_offsets --group billing") +
					bodyOf(t, "guest", "GET", url+"/api/kafka/groups?columns=lag") +
					bodyOf(t, "guest", "GET", url+"/api/stream/lag?columns=lag")
				const lists = `200 [{"lag":0},{"lag":3}]200 [{"lag":0},{"lag":1},{"lag":2}]`
				if got != kafkaGroupRows+kafkaOffsetRows+lists {
					return fmt.Errorf("node %d shows\n%s", i, got)
				}
				return nil
			})
		}
	}
	check(0, 1, 2)
	b.Node(0).Stop()
	check(1, 2)
	if !long.Enabled() { // the rest waits for timeouts
		return
	}

	b.Node(1).Kill()
	wait.UntilNil(t, "a node without a majority refuses", func() error {
		got := bodyOf(t, "guest", "GET", b.Node(2).ManagementURL()+"/api/kafka/groups/%2F/billing")
		if !strings.HasPrefix(got, "503 ") {
			return fmt.Errorf("the response is %s", got)
		}
		return nil
	})
}
