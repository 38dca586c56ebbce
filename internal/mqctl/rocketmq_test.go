package mqctl

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/needs"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

func TestRocketMQGroups(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	prometheus, addr, api := freeport.Addr(), freeport.Addr(), ""
	startNode(t, func(cfg *config.Config) {
		cfg.Prometheus.IP, cfg.Prometheus.Port, _ = strings.Cut(prometheus, ":")
		cfg.PortsOf("rocketmq").Listeners = []config.Listener{{Name: "test", Addr: addr}}
		cfg.Doctor.Threshold = time.Second // the lag is sampled more often
		api = "http://guest:guest@127.0.0.1:" + cfg.Management.Port
	})
	run := func(line, pattern string) {
		t.Helper()
		if got := outputOf(t, api, line); !regexp.MustCompile(pattern).MatchString(got) {
			t.Errorf("%s: %q, want %q", line, got, pattern)
		}
	}
	c := rmq.Dial(t, addr)
	for range 3 {
		c.Must(t, rmq.Send("orders", 0, "order", nil))
	}
	c.Must(t, rmq.Join("worker", "billing", rmq.Subscription{Topic: "orders"}))
	c.Must(t, rmq.SendBack("billing", c.Must(t, rmq.Pull("billing", "orders", 0, 0, 0)).Messages()[0], -1))
	c.Must(t, rmq.Commit("billing", "orders", 0, 1))
	c.Call(rmq.Route("missing"))
	c.Ask(rmq.Pull("billing", "orders", 0, 3, wait.Limit))
	wait.UntilNil(t, "the metrics", func() error {
		page := bodyOf(t, "", "GET", "http://"+prometheus+"/metrics/per-object")
		for _, line := range []string{
			`warren_connections{protocol="rocketmq"} 1`, `rabbitmq_global_consumers{protocol="rocketmq"} 1`,
			`rabbitmq_global_messages_received_total{protocol="rocketmq"} 4`, // with the dead letter
			`warren_messages_sent_total{protocol="rocketmq"} 3`, `warren_rocketmq_errors_total{code="17"} 1`,
			`warren_group_lag{vhost="/",kind="rocketmq",group="billing"} 2`,
		} {
			if !strings.Contains(page, line+"\n") {
				return fmt.Errorf("no %s in %q", line, regexp.MustCompile(`.*"rocketmq".*`).FindAllString(page, -1))
			}
		}
		return nil
	})

	run("group list name kind members lag dead_letters", "^billing\trocketmq\t1\t2\t1\n$")
	run("group describe billing", `(?s)Dead letters:? +1 in topic %DLQ%billing.*worker`)
	run("topic describe orders", `billing\s+rocketmq`)
	run("group delete billing --yes", "the group has members")
	c.Must(t, rmq.Leave("worker", "billing"))
	run("group reset billing next --yes", `Skipped:? +2 messages`)
	run("group delete billing", "--yes")
	run("group delete billing --yes", "^$")
	run("group delete billing --yes", "no group 'billing'")
}
