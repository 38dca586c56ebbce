package mqctl

import (
	"bytes"
	"flag"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/streamclient"
)

var rewrite = flag.Bool("rewrite", false, "write what the commands of testdata/*.txt print, and the page of mqctl")

// TestScripts plays the files of testdata. Each is a session with a node of its own: "$ " and a command line, its
// output, with "2> " in front of the lines on standard error, and "=> " with the exit status unless that is 0. The
// output was compared with that of RabbitMQ 3.13.7's tools line by line; comments give the reasons for Warren's
// differences. A line "! " connects the client described at holder, a line "!stream " the one at streamReader, and
// "!stream-protocol" those of streamclient.Fill. A line "!retain " retains a message for each of its topics. A command
// that begins with "terminal" prints as to a terminal.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			if strings.HasSuffix(file, "stream-clients.txt") { // it takes as long as all other scripts
				long.SkipIfShort(t)
			}
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if bytes.Contains(want, []byte("!retain ")) {
				needs.Protocols(t, needs.MQTT)
			}
			if bytes.Contains(want, []byte("AMQP 1.0 admits")) {
				needs.Protocols(t, needs.AMQP10)
			}
			got := play(t, string(want))
			if *rewrite {
				err = os.WriteFile(file, []byte(got), 0o644)
			} else if got != string(want) {
				t.Errorf("%s", firstDifference(string(want), got))
			}
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// The expected output does not change with each release.
func init() { node.Version = "devel" }

// startNode starts a node on ports that remain reserved while it is stopped.
func startNode(t *testing.T, changes ...func(*config.Config)) *node.Node {
	t.Helper()
	return startNodeOn(t, machine.OS, changes...)
}

func startNodeOn(t *testing.T, m machine.Machine, changes ...func(*config.Config)) *node.Node {
	t.Helper()
	cfg := config.Default()
	cfg.DataDir, cfg.NodeName = t.TempDir(), "rabbit@localhost"
	_, api, _ := net.SplitHostPort(freeport.Addr())
	cfg.Management.IP, cfg.Management.Port, cfg.Prometheus.Port, cfg.Health.Port = "127.0.0.1", api, "", ""
	cfg.Listeners = []config.Listener{{Name: "test", Addr: freeport.Addr()}}
	cfg.StreamPorts.Listeners = []config.Listener{{Name: "test", Addr: freeport.Addr()}}
	for _, change := range changes {
		change(cfg)
	}
	n, err := node.Start(t.Context(), m, cfg, logging.New())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return n
}

// retain retains the message "on" for some MQTT topics.
func retain(t *testing.T, addr string, topics []string) {
	c, _, err := mqttclient.Dial(addr, mqttclient.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Disconnect(mqttclient.Success, nil)
	for _, topic := range topics {
		c.Publish(mqttclient.Publish{Topic: []byte(topic), Payload: []byte("on"), ID: 1, QoS: 1, Retain: true})
		if _, err := c.Next(); err != nil {
			t.Fatal(err)
		}
	}
}

// play runs the commands of a script and returns the script with their output.
func play(t *testing.T, script string) string {
	mqtt := freeport.Addr()
	n := startNode(t, func(cfg *config.Config) {
		if strings.Contains(script, "\n!retain ") {
			cfg.PortsOf("mqtt").Listeners = []config.Listener{{Name: "test", Addr: mqtt}}
		}
	})
	data := n.Settings().DataDir
	uri := "amqp://guest:guest@" + n.Addrs()[0].String()
	dir, port, api := t.TempDir(), portOf(n.Addrs()[0]), portOf(n.ManagementAddr())
	variable := strings.NewReplacer("$DIR", dir, "$PORT", port, "$API", api)
	constant := strings.NewReplacer(dir, "$DIR", data, "DATA", port, "PORT", api, "API",
		portOf(n.Addrs()[1]), "STREAM")
	here := surroundings(t, map[string]string{"WARREN_DATA_DIR": data})
	var out strings.Builder
	var pid string // of the last connection listed, for a command that closes it
	for line := range strings.Lines(script) {
		command, is := strings.CutPrefix(strings.TrimSuffix(line, "\n"), "$ ")
		if !is {
			if strings.HasPrefix(line, "#") || line == "\n" || strings.HasPrefix(line, "!") {
				out.WriteString(line)
			}
			if vhost, is := strings.CutPrefix(line, "! "); is {
				holder(t, uri, strings.TrimSpace(vhost))
			}
			if name, is := strings.CutPrefix(line, "!stream "); is {
				streamReader(t, uri, strings.TrimSpace(name))
			}
			if topics, is := strings.CutPrefix(line, "!retain "); is {
				retain(t, mqtt, strings.Fields(topics))
			}
			if line == "!stream-protocol\n" {
				streamclient.Fill(t, n.Addrs()[1].String())
			}
			continue
		}
		out.WriteString(line)
		words := shellWords(variable.Replace(strings.ReplaceAll(command, "$PID", pid)))
		var o, e bytes.Buffer
		terminal := words[0] == "terminal"
		if terminal {
			words = words[1:]
		}
		p := program{name: words[0], in: strings.NewReader(""), out: &o, err: &e, here: here, terminal: terminal}
		status := p.run(t.Context(), words[1:])
		if m := pids.FindString(o.String()); m != "" {
			pid = m
		}
		for l := range strings.Lines(stable(o.String(), constant)) {
			if l == "\n" {
				l = emptyLine
			}
			out.WriteString(l)
		}
		for l := range strings.Lines(stable(e.String(), constant)) {
			out.WriteString(strings.TrimSuffix("2> "+l, " \n"))
			if l == "\n" {
				out.WriteString("\n")
			}
		}
		if status != 0 {
			out.WriteString("=> " + strconv.Itoa(status) + "\n")
		}
	}
	return out.String()
}

// emptyLine represents an empty line of output, because empty lines of a script only separate its parts.
const emptyLine = "(an empty line)\n"

var (
	pids     = regexp.MustCompile(`<rabbit@localhost\.[0-9]+\.[0-9]+\.[0-9]+>`)
	ports    = regexp.MustCompile(`127\.0\.0\.1(:|\t)[0-9]+`)
	clusters = regexp.MustCompile(`rabbitmq-cluster-id-[0-9A-Za-z_-]+`)
	traceIDs = regexp.MustCompile(`\b[0-9a-f]{24}\b`)
	moments  = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6}|\d{4}-\d\d-\d\dT[\d:Z+-]+`)
	later    = regexp.MustCompile(` +\+\d+\.\d{3} ms`)
	peers    = regexp.MustCompile(`("peer_port":|>\t)[0-9]+([,}\t])`)
)

// stable replaces the parts of an output that differ between runs. Long numbers are replaced first, because they may
// contain the digits of a port.
func stable(s string, constant *strings.Replacer) string {
	s = traceIDs.ReplaceAllString(s, "TRACED")
	s = later.ReplaceAllString(moments.ReplaceAllString(s, "MOMENT"), " +LATER ms")
	s = clusters.ReplaceAllString(s, "rabbitmq-cluster-id-ID")
	s = pids.ReplaceAllString(s, "<rabbit@localhost.PID>")
	s = storedAt.ReplaceAllString(s, "MOMENT")
	s = constant.Replace(s)
	s = ports.ReplaceAllString(s, "127.0.0.1${1}PEER")
	return peers.ReplaceAllString(s, "${1}PEER${2}")
}

func portOf(a net.Addr) string { return strconv.Itoa(a.(*net.TCPAddr).Port) }

// shellWords splits a command line like a shell that knows only single quotes.
func shellWords(s string) (out []string) {
	var word strings.Builder
	quoted, any := false, false
	for _, r := range s + " " {
		switch {
		case r == '\'':
			quoted, any = !quoted, true
		case r == ' ' && !quoted:
			if any {
				out = append(out, word.String())
			}
			word.Reset()
			any = false
		default:
			word.WriteRune(r)
			any = true
		}
	}
	return out
}

func firstDifference(want, got string) string {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	command := ""
	for i := range min(len(w), len(g)) {
		if strings.HasPrefix(w[i], "$ ") {
			command = w[i]
		}
		if w[i] != g[i] {
			return "line " + strconv.Itoa(i+1) + ", after " + command + "\n want " + w[i] + "\n  got " + g[i] +
				"\nIf that is right, go test -rewrite writes it."
		}
	}
	return "one ends early"
}

// holder starts a client that uses a vhost until the test ends: it declares queues, exchanges and bindings, publishes
// 11 messages to q1, and consumes q1 with a prefetch of 7 and the exclusive queue excl.
func holder(t *testing.T, uri, vhost string) {
	t.Helper()
	properties := amqp.Table{"connection_name": "holder", "product": `x"y`, "n": int32(5)}
	c, err := amqp.DialConfig(uri, amqp.Config{Vhost: vhost, Properties: properties})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	second, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(ch.Qos(7, 0, false))
	must(ch.Confirm(false))
	_, err = ch.QueueDeclare("q1", true, false, false, false, amqp.Table{
		"x-max-length": int64(100), "x-message-ttl": int32(600000), "x-dead-letter-exchange": "dlx",
	})
	must(err)
	_, err = ch.QueueDeclare("excl", false, true, true, false, nil)
	must(err)
	_, err = ch.QueueDeclare("empty", false, false, false, false, nil)
	must(err)
	must(ch.ExchangeDeclare("ex1", "topic", true, false, false, false, amqp.Table{"alternate-exchange": "ae"}))
	must(ch.ExchangeDeclare("ex2", "headers", false, true, true, false, nil))
	must(ch.QueueBind("q1", "a.b", "ex1", false, amqp.Table{"x": "y", "i": int64(1)}))
	must(ch.QueueBind("q1", "a.*", "ex1", false, nil))
	must(ch.ExchangeBind("ex2", "k", "ex1", false, nil))
	for range 11 {
		sent, err := ch.PublishWithDeferredConfirm("", "q1", false, false,
			amqp.Publishing{Body: []byte("hello"), DeliveryMode: amqp.Persistent})
		must(err)
		sent.Wait()
	}
	got, err := ch.Consume("q1", "tag1", false, false, false, false, amqp.Table{"x-priority": int32(5)})
	must(err)
	_, err = second.Consume("excl", "tag2", true, true, false, false, nil)
	must(err)
	for range 7 {
		<-got
	}
	for _, name := range []string{"q1", "excl"} { // statistics show a batch only when the queue has ended the batch
		_, err = ch.QueueDeclarePassive(name, false, false, false, false, nil)
		must(err)
	}
}
