package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
	"github.com/warrenmq/warren/internal/test/bench/everyday"
)

// checkedLoads are the everyday loads of `make bench-check`: one for each kind of cost.
var checkedLoads = []string{
	"everyday-amqp-visit-x3", "everyday-amqp-50-workers-x3", "everyday-amqp-ttl-retry", "everyday-kafka-flow-1K",
	"everyday-kafka-one-by-one", "everyday-mqtt-broadcast-qos0-x3", "everyday-mqtt-telemetry-qos0-x3",
	"everyday-mqtt-telemetry-qos1", "everyday-mqtt-telemetry-qos2", "everyday-mqtt-visit-clean",
}

// everydayCases returns two cases for each load of package everyday: on one node, and on three.
func everydayCases() (all []benchCase) {
	for _, cluster := range []bool{false, true} {
		for _, l := range everyday.Loads {
			c := benchCase{
				name: fmt.Sprintf("everyday-%s-%s", l.Protocol, l.Name), about: l.About, cluster: cluster,
				setup: setup{mqtt: l.Protocol == everyday.MQTT, kafka: l.Protocol == everyday.Kafka},
				run:   everydayRun(&l),
			}
			ratio := l.Goals[0]
			if cluster {
				c.name, c.about, ratio = c.name+"-x3", "three nodes: "+c.about, l.Goals[1]
			}
			if l.Protocol != everyday.AMQP {
				c.yardsticks, c.warrenOnly, c.fresh = []string{mosquittoName}, true, true
			}
			if l.Protocol == everyday.Kafka {
				c.yardsticks[0] = kafkaName
			}
			c.rows = []row{{unit: cpuPerMillion, goal: goal{ratio: ratio}}}
			c.checked = slices.Contains(checkedLoads, c.name)
			all = append(all, c)
		}
	}
	return all
}

// rival returns the name of the broker to which the goals of c refer.
func (c *benchCase) rival() string {
	if slices.Contains(c.yardsticks, mosquittoName) || slices.Contains(c.yardsticks, kafkaName) {
		return c.yardsticks[0]
	}
	return rabbitName
}

// clientAddrs returns the addresses of the nodes for the protocol of their setup.
func (b *broker) clientAddrs() (addrs []string) {
	for _, n := range b.nodes {
		addrs = append(addrs, n.clientAddrs()...)
	}
	switch {
	case b.nodes != nil:
		return addrs
	case b.setup.mqtt:
		return []string{b.mqttAddr}
	case b.setup.kafka:
		return []string{b.kafkaAddr}
	}
	return []string{b.addr}
}

// listens reports whether a running broker has the protocol of its setup. An early release may lack it.
func (b *broker) listens() bool {
	ctx, stop := context.WithTimeout(context.Background(), versionTimeout)
	defer stop()
	return awaitYardstick(ctx, b.clientAddrs()[0]) == nil
}

func everydayRun(l *everyday.Load) func(context.Context, *broker, options) ([]figure, error) {
	return func(ctx context.Context, b *broker, opt options) ([]figure, error) {
		if b.name == kafkaName {
			opt.warmup *= time.Duration(opt.kafkaWarmups)
		}
		cpu := func() (time.Duration, error) { return perf.CPU(b.pids()) }
		r, err := l.Measure(ctx, b.clientAddrs(), opt.warmup, opt.time, cpu)
		n := float64(r.Operations)
		return []figure{{value: float64(r.CPU.Microseconds()) / n, rate: n / r.Took.Seconds()}}, err
	}
}

var versionNumber = regexp.MustCompile(`\d+\.\d+\.\d+`)

// newMosquitto prepares the program mosquitto. It has no cluster, checks no password, and stores and logs nothing.
func newMosquitto(program, dir, addr string) (*broker, error) {
	path, err := findProgram(program)
	if err != nil {
		return nil, err
	}
	self, err := user.Current()
	if err != nil {
		return nil, err
	}
	host, port, _ := strings.Cut(addr, ":")
	conf, b := filepath.Join(dir, "mosquitto.conf"), &broker{name: mosquittoName, dir: dir, addr: addr, slow: 1}
	settings := fmt.Sprintf("listener %s %s\nuser %s\nallow_anonymous true\nlog_dest none\nmax_queued_messages 0\n",
		port, host, self.Username)
	help, _ := exec.Command(path, "-h").Output() // its status is not 0
	b.title = mosquittoName + " " + string(versionNumber.Find(help))
	b.prepare = func() error { return os.WriteFile(conf, []byte(settings), 0o644) }
	b.command = func() *exec.Cmd { return exec.Command(path, "-c", conf) }
	return b, nil
}

// newKafka prepares Kafka from the folder with its jars, as one node and as a cluster. Each node of either uses two of
// addrs: for clients, and as a controller.
func newKafka(jars, dir string, addrs []string) (*broker, error) {
	jars, err := filepath.Abs(jars) // it runs in dir
	if err != nil {
		return nil, err
	}
	found, _ := filepath.Glob(filepath.Join(jars, "kafka_*.jar"))
	if len(found) == 0 {
		return nil, fmt.Errorf("%w: no Kafka in %s; `make bench` fetches it, and -kafka names it", errAbsent, jars)
	}
	java := func(arguments ...string) *exec.Cmd {
		return exec.Command("java", append([]string{"-cp", filepath.Join(jars, "*")}, arguments...)...)
	}
	node := func(i, of int, dir string) *broker {
		b := &broker{name: kafkaName, dir: dir, addr: addrs[2*i], slow: 1}
		b.title = kafkaName + " " + versionNumber.FindString(filepath.Base(found[0]))
		conf := filepath.Join(dir, "kafka.properties")
		var voters []string
		for n := range of {
			voters = append(voters, fmt.Sprint(n+1, "@", addrs[2*n+1]))
		}
		settings := fmt.Sprintf("process.roles=broker,controller\nnode.id=%d\nlog.dirs=%s\n"+
			"listeners=PLAINTEXT://%s,CONTROLLER://%s\ncontroller.listener.names=CONTROLLER\n"+
			"controller.quorum.voters=%s\noffsets.topic.replication.factor=%d\ngroup.initial.rebalance.delay.ms=0\n",
			i+1, filepath.Join(dir, "data"), b.addr, addrs[2*i+1], strings.Join(voters, ","), of)
		b.prepare = func() error {
			if err := os.WriteFile(conf, []byte(settings), 0o644); err != nil {
				return err
			}
			format := java("kafka.tools.StorageTool", "format", "-t", "WarrenBenchAAAAAAAAAAA", "-c", conf)
			if said, err := format.CombinedOutput(); err != nil {
				return fmt.Errorf("format Kafka's folder: %w\n%s", err, said)
			}
			return nil
		}
		b.command = func() *exec.Cmd { return java("-Xms1g", "-Xmx1g", "kafka.Kafka", conf) }
		if i < of-1 { // it opens its port for clients only when a majority runs
			b.early = addrs[2*i+1]
		}
		return b
	}
	b := node(0, 1, dir)
	b.cluster = newCluster(b, dir+"-cluster", func(i int, dir string) *broker { return node(i, clusterNodes, dir) })
	return b, nil
}
