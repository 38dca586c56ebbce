package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/mqctl/perf"
	"github.com/warrenmq/warren/internal/test/freeport"
)

// errAbsent is returned if a broker is not installed.
var errAbsent = errors.New("not installed here")

const (
	startTimeout   = 2 * time.Minute  // until the broker accepts clients; a RabbitMQ takes ten seconds
	stopTimeout    = 30 * time.Second // between the request to end and killing the broker
	versionTimeout = 5 * time.Second  // a program other than Warren may not support the command
)

// Names in the table. A broker with any other name is a peer: another build of Warren.
const (
	warrenName   = "Warren"
	rabbitName   = "RabbitMQ"
	relayName    = "relay"
	sendfileName = "sendfile"

	floorName     = "floor"
	jetStreamName = "JetStream"
	mosquittoName = "Mosquitto"
	kafkaName     = "Kafka"
)

// yardsticks are the programs that some cases run on for comparison. The first three do only the work that no broker
// can avoid in a case.
var yardsticks = []string{relayName, sendfileName, floorName, jetStreamName, mosquittoName, kafkaName}

// Ports, as offsets from the first one. Warren and RabbitMQ share the first block, and each peer has one of its own.
// The yardsticks with three nodes have the block after the last peer's.
const (
	blockPorts    = 30
	streamPort    = 16 // Warren's; RabbitMQ has the next one
	yardstickPort = blockPorts - 2
)

// A setup contains the settings in which a case differs from the defaults.
type setup struct {
	http        bool // management API and metrics, for which RabbitMQ needs plugins
	tls         bool // clients use TLS
	stream      bool // clients use the stream protocol, for which RabbitMQ needs a plugin
	mqtt        bool // a port for MQTT is open; only for Warren
	kafka       bool // the same for Kafka's protocol
	quotas      bool // the vhosts of writeQuotas exist; only for Warren
	commitDelay int  // warren.commit_delay, in milliseconds; ignored by brokers without that setting
}

// environment returns the variables for a Warren, whether it runs alone or in a cluster.
func (b *broker) environment() []string {
	env, s, dir := os.Environ(), b.setup, b.dir
	if s.mqtt {
		b.mqttAddr = freeport.Addr()
		env = append(env, "WARREN_MQTT__LISTENERS__TCP__DEFAULT="+b.mqttAddr)
	}
	if s.kafka {
		b.kafkaAddr = freeport.Addr()
		env = append(env, "WARREN_KAFKA__LISTENERS__TCP__DEFAULT="+b.kafkaAddr)
	}
	if s.commitDelay != 0 {
		env = append(env, fmt.Sprint("WARREN_COMMIT_DELAY=", s.commitDelay))
	}
	if s.quotas {
		env = append(env, "WARREN_LOAD_DEFINITIONS="+filepath.Join(dir, quotaDefinitions))
	}
	return env
}

// A broker is a broker process managed by the bench, or a yardstick. The bench owns its folder dir.
type broker struct {
	name  string
	title string // name and version; for RabbitMQ, the version is known after the start
	dir   string
	addr  string
	slow  int // factor by which slow operations are reduced, to avoid minutes of waiting

	setup        setup       // of the running process
	api, metrics string      // addresses with setup.http, as http://host:port
	tlsAddr      string      // address with setup.tls
	streamAddr   string      // address with setup.stream, with or without TLS
	mqttAddr     string      // address with setup.mqtt
	kafkaAddr    string      // address with setup.kafka
	early        string      // of a yardstick's node: the address to wait for in place of addr; may be ""
	trust        *tls.Config // for clients with setup.tls
	certs        string      // folder of the certificates with setup.tls

	command func() *exec.Cmd
	prepare func() error // prepares dir before the first start; may be nil
	cleanup func()       // called after the process has ended; may be nil

	cluster *broker   // the same broker as a cluster; nil for a cluster, one of its nodes, and a yardstick
	nodes   []*broker // nodes of a cluster; then the other fields are not used

	cmd     *exec.Cmd       // nil while it is not running
	running context.Context // ends when the process has exited
	took    time.Duration   // duration of the last start until it served a client
}

func local(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// newBrokers prepares the brokers of the flag -brokers, with folders in dir and ports from port on. warren is the
// program for "warren", or empty. Brokers that are not installed are left out.
func newBrokers(ctx context.Context, list, dir string, port int, warren string) (all []*broker, err error) {
	peerPort, taken := port, map[string]bool{}
	for entry := range strings.SplitSeq(list, ",") {
		name, program, isPeer := strings.Cut(entry, "=")
		reserved := slices.ContainsFunc(append([]string{warrenName, rabbitName}, yardsticks...),
			func(other string) bool { return strings.EqualFold(name, other) })
		folder := filepath.Join(dir, fmt.Sprint("broker", len(taken)))
		var b *broker
		switch {
		case taken[name]:
			err = fmt.Errorf("two brokers are called %q", name)
		case entry == "warren":
			b, err = newWarren(ctx, warrenName, folder, port, warren)
		case name == "rabbitmq":
			b, err = newRabbitMQ(cmp.Or(program, debianPrefix), folder, port+1)
		case isPeer && !reserved && name != "" && program != "":
			peerPort += blockPorts
			b, err = newWarren(ctx, name, folder, peerPort, program)
		default:
			err = fmt.Errorf("broker %q: use warren, rabbitmq, or a new name and a program, as in old=PATH", entry)
		}
		taken[name] = true
		if errors.Is(err, errAbsent) {
			fmt.Fprintf(os.Stderr, "%s is left out: %v\n", name, err)
			continue
		} else if err != nil {
			return nil, err
		}
		all = append(all, b)
	}
	if len(all) == 0 {
		return nil, errors.New("no broker to measure")
	}
	return all, nil
}

// newWarren prepares a Warren. It builds the program unless one is specified.
func newWarren(ctx context.Context, name, dir string, port int, program string) (*broker, error) {
	if program == "" {
		root, err := moduleRoot()
		if err != nil {
			return nil, err
		}
		if _, err := os.Stat(filepath.Join(root, "cmd", "warren")); err != nil {
			return nil, fmt.Errorf("%w: no cmd/warren", errAbsent)
		}
		program = dir + ".program"
		build := exec.CommandContext(ctx, "go", "build", "-o", program, "./cmd/warren")
		build.Dir = root
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build cmd/warren: %w\n%s", err, out)
		}
	}
	program, err := exec.LookPath(program)
	if err == nil {
		program, err = filepath.Abs(program) // it runs in dir
	}
	if err != nil {
		return nil, err
	}
	b := &broker{name: name, title: name, dir: dir, addr: local(port), tlsAddr: local(port + 8), slow: 1}
	// In the protocol Warren reports the version of RabbitMQ that it is compatible with. Its own version comes from the
	// command line.
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, program, "version").Output()
	if words := strings.Fields(string(out)); err == nil && len(words) > 1 {
		b.title += " " + words[1]
	}
	b.command = func() *exec.Cmd {
		cmd := exec.Command(program, "--data", filepath.Join(dir, "data"), "--listen", b.addr)
		cmd.Env = append(b.environment(), "WARREN_HEALTH__PORT=none")
		if b.setup.tls {
			cmd.Env = append(cmd.Env, "WARREN_LISTENERS__SSL__DEFAULT="+b.tlsAddr,
				"WARREN_SSL_OPTIONS__CERTFILE="+filepath.Join(b.certs, serverCert),
				"WARREN_SSL_OPTIONS__KEYFILE="+filepath.Join(b.certs, serverKey))
		}
		if b.setup.stream {
			cmd.Env = append(cmd.Env, "WARREN_STREAM__LISTENERS__"+strings.ToUpper(b.transport())+"__1="+b.streamAddr)
		}
		if b.setup.http {
			cmd.Env = append(cmd.Env,
				fmt.Sprintf("WARREN_MANAGEMENT__TCP__PORT=%d", port+4),
				fmt.Sprintf("WARREN_PROMETHEUS__TCP__PORT=%d", port+5))
		} else {
			cmd.Env = append(cmd.Env, "WARREN_MANAGEMENT__TCP__PORT=none", "WARREN_PROMETHEUS__TCP__PORT=none")
		}
		return cmd
	}
	b.serves(port + 4)
	b.streamAddr = local(port + streamPort)
	b.cluster = warrenCluster(b, dir+"-cluster", program, port+10)
	return b, nil
}

// debianPrefix is the folder in which Debian's package installs RabbitMQ.
const debianPrefix = "/usr"

// rabbitScript returns the start script of the RabbitMQ installed in prefix, the one that depends only on its
// environment.
func rabbitScript(prefix string) string {
	if prefix == debianPrefix {
		return filepath.Join(prefix, "lib", "rabbitmq", "bin", "rabbitmq-server")
	}
	return filepath.Join(prefix, "lib", "rabbitmq", "sbin", "rabbitmq-server")
}

// serves sets the addresses of the management API, on the given port, and of the metrics, on the next one.
func (b *broker) serves(port int) {
	b.api, b.metrics = fmt.Sprintf("http://127.0.0.1:%d", port), fmt.Sprintf("http://127.0.0.1:%d", port+1)
}

// newRabbitMQ prepares the RabbitMQ installed in prefix. It uses three ports, for AMQP, its distribution, and its own
// port mapper, two more for HTTP, one for TLS, and one for the stream protocol.
func newRabbitMQ(prefix, dir string, port int) (*broker, error) {
	prefix, err := filepath.Abs(prefix) // it runs in dir
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(rabbitScript(prefix)); err != nil {
		return nil, fmt.Errorf("%w: no %s", errAbsent, rabbitScript(prefix))
	}
	if prefix == debianPrefix && os.Getuid() != 0 {
		return nil, fmt.Errorf("%w for this user: the package's scripts want to be root", errAbsent)
	}
	var b *broker
	b = rabbitNode(prefix, dir, "warrenbench@localhost", port, port+2, func() (plugins, settings string, err error) {
		settings = "log.file.level = warning\n"
		if b.setup.tls {
			settings += fmt.Sprintf("listeners.ssl.default = %s\nssl_options.certfile = %s\nssl_options.keyfile = %s\n",
				b.tlsAddr, filepath.Join(b.certs, serverCert), filepath.Join(b.certs, serverKey))
		}
		if b.setup.stream {
			if b.setup.tls {
				settings += "stream.listeners.tcp = none\n"
			}
			settings += fmt.Sprintf("stream.listeners.%s.1 = %s\n", b.transport(), b.streamAddr)
			return "[rabbitmq_stream].\n", settings, nil
		}
		if !b.setup.http {
			return "[].\n", settings, nil
		}
		settings += fmt.Sprintf("management.tcp.port = %d\nmanagement.tcp.ip = 127.0.0.1\n"+
			"prometheus.tcp.port = %d\nprometheus.tcp.ip = 127.0.0.1\n", port+5, port+6)
		return "[rabbitmq_management,rabbitmq_prometheus,rabbitmq_shovel].\n", settings, nil
	})
	b.serves(port + 5)
	b.tlsAddr, b.streamAddr = local(port+8), local(port+streamPort)
	b.cluster = rabbitCluster(b, prefix, dir+"-cluster", port+19)
	return b, nil
}

// rabbitNode prepares a node that uses port, the next one, and the port of the port mapper. configure returns its
// plugins and settings.
func rabbitNode(
	prefix, dir, name string, port, mapper int, configure func() (plugins, settings string, err error),
) *broker {
	b := &broker{name: rabbitName, dir: dir, addr: local(port), slow: 5}
	in := func(name string) string { return filepath.Join(dir, name) }
	env := []string{
		"PATH=" + filepath.Join(prefix, "bin") + string(os.PathListSeparator) + os.Getenv("PATH"),
		"LANG=C.UTF-8", "HOME=" + dir, fmt.Sprintf("ERL_EPMD_PORT=%d", mapper),
		"ERL_CRASH_DUMP=" + in("crash"), "RABBITMQ_NODENAME=" + name,
		fmt.Sprintf("RABBITMQ_NODE_PORT=%d", port), "RABBITMQ_NODE_IP_ADDRESS=127.0.0.1",
		fmt.Sprintf("RABBITMQ_DIST_PORT=%d", port+1), "RABBITMQ_MNESIA_BASE=" + in("data"),
		"RABBITMQ_LOG_BASE=" + in("log"), "RABBITMQ_CONFIG_FILE=" + in("rabbitmq"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + in("plugins"), "RABBITMQ_CONF_ENV_FILE=" + in("none"),
		"RABBITMQ_PID_FILE=" + in("pid"), "RABBITMQ_GENERATED_CONFIG_DIR=" + in("generated"),
	}
	b.prepare = func() error {
		plugins, settings, err := configure()
		return errors.Join(err,
			os.WriteFile(in(".erlang.cookie"), []byte("WARRENBENCH"), 0o400),
			os.WriteFile(in("plugins"), []byte(plugins), 0o644),
			os.WriteFile(in("rabbitmq.conf"), []byte(settings), 0o644),
		)
	}
	b.command = func() *exec.Cmd {
		cmd := exec.Command(rabbitScript(prefix))
		cmd.Env = env
		return cmd
	}
	b.cleanup = func() { // the node's port mapper keeps running after the node
		cmd := exec.Command(filepath.Join(prefix, "bin", "epmd"), "-kill")
		cmd.Env = env
		cmd.Run()
	}
	return b
}

// moduleRoot returns the folder that contains go.mod.
func moduleRoot() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	file := strings.TrimSpace(string(out))
	if err != nil || file == "" || file == os.DevNull {
		return "", fmt.Errorf("not inside Warren's module: %w", err)
	}
	return filepath.Dir(file), nil
}

// endpoint returns the address for clients.
func (b *broker) endpoint() (e perf.Endpoint) {
	if b.setup.tls {
		return perf.Endpoint{Addrs: []string{b.tlsAddr}, TLS: b.trust}
	}
	if b.nodes == nil {
		e.Addrs = []string{b.addr}
	}
	for _, n := range b.nodes {
		e.Addrs = append(e.Addrs, n.addr)
	}
	return e
}

// part returns the number of slow operations to run on this broker instead of n.
func (b *broker) part(n int) int { return max(1, n/b.slow) }

// ready returns when the broker accepts clients, and starts it if necessary. With fresh, or if the setup must change,
// it restarts the broker without any data.
func (b *broker) ready(ctx context.Context, fresh bool, s setup) error {
	if b.nodes != nil {
		return b.readyNodes(ctx, fresh, s)
	}
	if !fresh && b.setup == s && b.alive() {
		return nil
	}
	b.stop()
	b.setup = s
	if s.tls {
		if err := b.findCertificates(); err != nil {
			return err
		}
	}
	if err := errors.Join(os.RemoveAll(b.dir), os.MkdirAll(b.dir, 0o755)); err != nil {
		return err
	}
	if s.quotas {
		if err := writeQuotas(b.dir); err != nil {
			return err
		}
	}
	if b.prepare != nil {
		if err := b.prepare(); err != nil {
			return err
		}
	}
	return b.start(ctx)
}

// output returns the file with all that the process has printed since its last start.
func (b *broker) output() string { return filepath.Join(b.dir, "output") }

// start runs the program with the data in dir.
func (b *broker) start(ctx context.Context) error {
	out, err := os.Create(b.output())
	if err != nil {
		return err
	}
	defer out.Close()
	b.cmd = b.command()
	b.cmd.Stdout, b.cmd.Stderr, b.cmd.Dir = out, out, b.dir
	// An interrupt must reach only the bench, which then stops the broker.
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	begin := time.Now()
	if err := b.cmd.Start(); err != nil {
		b.cmd = nil
		return fmt.Errorf("start %s: %w", b.name, err)
	}
	running, exited := context.WithCancel(context.Background())
	b.running = running
	go func(cmd *exec.Cmd) { // ends with the process
		cmd.Wait()
		exited()
	}(b.cmd)
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	defer context.AfterFunc(running, cancel)()
	server, err := b.await(ctx)
	if err != nil {
		said, _ := os.ReadFile(out.Name())
		b.stop()
		return fmt.Errorf("%s does not come up: %w\n%s", b.name, err, bytes.TrimSpace(said))
	}
	b.took = time.Since(begin)
	if b.title == "" {
		b.title = server
	}
	return nil
}

// await waits until the process serves clients, and returns the name and version that it reports.
func (b *broker) await(ctx context.Context) (string, error) {
	if b.isYardstick() {
		return b.name, awaitYardstick(ctx, cmp.Or(b.early, b.addr))
	}
	return perf.Await(ctx, b.endpoint())
}

func (b *broker) alive() bool {
	if b.nodes != nil {
		return !slices.ContainsFunc(b.nodes, func(n *broker) bool { return !n.alive() })
	}
	if b.cmd == nil {
		return false
	}
	select {
	case <-b.running.Done():
		return false
	default:
		return true
	}
}

// pids returns the process IDs of the broker, or of a cluster's nodes. By now RabbitMQ's script has been replaced by
// the Erlang runtime, or has reported its ID.
func (b *broker) pids() (all []int) {
	if b.nodes != nil {
		for _, n := range b.nodes {
			all = append(all, n.pids()...)
		}
		return all
	}
	if said, err := os.ReadFile(filepath.Join(b.dir, "pid")); err == nil {
		if pid, err := strconv.Atoi(strings.TrimSpace(string(said))); err == nil {
			return []int{pid}
		}
	}
	return []int{b.cmd.Process.Pid}
}

// stop asks the broker to end, and waits for it.
func (b *broker) stop() { b.end(syscall.SIGTERM) }

// stopAll stops the broker and its cluster.
func (b *broker) stopAll() {
	b.stop()
	if b.cluster != nil {
		b.cluster.stop()
	}
}

// kill kills the broker, like a crash.
func (b *broker) kill() { b.end(syscall.SIGKILL) }

// end sends a signal to the broker, and waits until its whole process group has ended.
func (b *broker) end(signal syscall.Signal) {
	for _, n := range b.nodes {
		n.kill() // otherwise the nodes would wait for each other
	}
	if b.cmd == nil {
		return
	}
	group := -b.cmd.Process.Pid
	b.cmd.Process.Signal(signal)
	select {
	case <-b.running.Done():
	case <-time.After(stopTimeout):
	}
	syscall.Kill(group, syscall.SIGKILL) // remaining child processes
	<-b.running.Done()
	if b.cleanup != nil {
		b.cleanup()
	}
	b.cmd = nil
}
