package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
)

// standard are the checks of every program whose library supports all of them.
var standard = []string{
	"publish-consume", "confirm", "return", "ttl", "dead-letter", "priority", "reply-to", "tx", "errors", "ack",
	"headers", "large-body",
}

// streams are the checks of programs that use streams too.
var streams = []string{"stream-offsets", "stream-time", "stream-filter", "stream-headers"}

// amqp10 are the checks of RabbitMQ's clients of AMQP 1.0.
var amqp10 = []string{"declarations", "outcomes", "publish-consume", "settlements", "stream-filters", "reply-to"}

func with(checks ...string) []string { return slices.Concat(standard, checks) }

func without(check string) []string {
	return slices.DeleteFunc(slices.Clone(standard), func(s string) bool { return s == check })
}

// A client is a library and the program in testdata that uses it.
type client struct {
	name   string
	needs  []need
	keys   []string                            // files in the client's folder that the cached build depends on
	build  func(t *testing.T, src, dir string) // fills dir, the client's folder in the cache; nil: nothing to build
	argv   func(src, dir string) []string      // the program, without its arguments
	checks []string
}

var clients = []client{
	pythonClient("pika", with(streams...)),
	pythonClient("aio-pika", standard),
	pythonClient("kombu", with("delete-consumed")),
	pythonClient("celery", []string{
		"tasks", "retries", "countdown-eta", "failures", "canvas", "priority", "expires",
		"remote-control", "warm-shutdown",
	}),
	pythonClient("oslo.messaging", []string{"fanout", "calls", "reconnect", "restart", "stream-deleted"}),
	nodeClient("node-amqplib", append(without("tx"), "close-while-publishing")), // amqplib has no transactions
	javaClient("java", with(streams...), "Client.java"),
	{
		name:   "php-amqplib",
		needs:  []need{php, phpSets, phpAMQP},
		argv:   func(src, _ string) []string { return []string{"php", filepath.Join(src, "client.php")} },
		checks: standard,
	},
	{
		name:   "librabbitmq",
		needs:  []need{tools},
		argv:   func(src, _ string) []string { return []string{"sh", filepath.Join(src, "client.sh")} },
		checks: []string{"publish-consume", "get", "delete-conditions", "errors", "ack", "exchange", "large-body"},
	},
	{
		name:  "lapin",
		needs: []need{cargo},
		keys:  []string{"Cargo.toml", "Cargo.lock", "src/main.rs"},
		build: func(t *testing.T, src, dir string) {
			must(t, src, "cargo", "build", "--locked", "--quiet", "--target-dir", filepath.Join(dir, "target"))
		},
		argv:   func(_, dir string) []string { return []string{filepath.Join(dir, "target", "debug", "lapin-client")} },
		checks: standard,
	},
	{
		name:   "bunny",
		needs:  []need{ruby, bunny},
		argv:   func(src, _ string) []string { return []string{"ruby", filepath.Join(src, "client.rb")} },
		checks: with(streams...),
	},
	goClient("amqp10-go", amqp10, "main.go"),
	javaClient("amqp10-java", amqp10, "Client.java"),
	pythonClient("amqp10-python", append([]string{"unknown-vhost"}, amqp10...), pythonHeaders),
}

// goClient returns a client whose program consists of files, in a module that has the client's name.
func goClient(name string, checks []string, files ...string) client {
	return client{
		name: name,
		keys: append([]string{"go.mod", "go.sum"}, files...),
		build: func(t *testing.T, src, dir string) {
			must(t, src, "go", "build", "-buildvcs=false", "-o", dir+"/", ".")
		},
		argv:   func(_, dir string) []string { return []string{filepath.Join(dir, name)} },
		checks: checks,
	}
}

func pythonClient(name string, checks []string, more ...need) client {
	return client{
		name:  name,
		needs: append(more, python),
		keys:  []string{"requirements.txt"},
		build: func(t *testing.T, src, dir string) {
			// pip accepts an incomplete library in the environment as a complete one
			const install = "python3 -m venv --clear venv && venv/bin/python -m pip install --quiet -r $0"
			must(t, dir, "sh", "-c", install, filepath.Join(src, "requirements.txt"))
		},
		argv: func(src, dir string) []string {
			return []string{filepath.Join(dir, "venv", "bin", "python"), filepath.Join(src, "client.py")}
		},
		checks: checks,
	}
}

func nodeClient(name string, checks []string) client {
	files := []string{"package.json", "package-lock.json", "client.js"}
	return client{
		name:  name,
		needs: []need{node, npm},
		keys:  files,
		build: func(t *testing.T, src, dir string) {
			for _, f := range files {
				must(t, src, "cp", f, dir)
			}
			must(t, dir, "npm", "ci", "--no-audit", "--no-fund")
		},
		argv:   func(_, dir string) []string { return []string{"node", filepath.Join(dir, "client.js")} },
		checks: checks,
	}
}

// quickJava turns off the JVM's optimizing compiler, which costs short programs more than it saves.
const quickJava = "-XX:TieredStopAtLevel=1"

// javaClient returns a client whose program consists of files, and has the main class Client.
func javaClient(name string, checks []string, files ...string) client {
	return client{
		name:  name,
		needs: []need{javac, maven},
		keys:  append([]string{"pom.xml"}, files...),
		build: func(t *testing.T, src, dir string) {
			fetchJars(t, src, dir)
			flags := []string{"-J" + quickJava, "-encoding", "UTF-8", "-cp", dir + "/jars/*", "-d", dir}
			must(t, src, "javac", append(flags, files...)...)
		},
		argv: func(_, dir string) []string {
			return []string{"java", quickJava, "-cp", dir + ":" + dir + "/jars/*", "Client"}
		},
		checks: checks,
	}
}

// fetchJars copies the libraries named in src/pom.xml and their dependencies to dir/jars.
func fetchJars(t *testing.T, src, dir string) {
	must(t, dir, "env", "MAVEN_OPTS="+quickJava+" "+os.Getenv("MAVEN_OPTS"),
		"mvn", "--quiet", "--batch-mode", "--file", filepath.Join(src, "pom.xml"),
		"dependency:copy-dependencies", "-DoverWriteReleases=true", "-DoutputDirectory="+filepath.Join(dir, "jars"))
}

// coldStart is the time that all clients take on two cores with an empty cache, with a reserve.
const coldStart = 15 * time.Minute

func TestClients(t *testing.T) {
	if deadline, ok := t.Deadline(); ok && time.Until(deadline) < coldStart {
		t.Skipf("needs a -timeout of more than %v, as make test and make interop have", coldStart)
	}
	addr := broker(t)
	t.Run("stream protocol", func(t *testing.T) { t.Parallel(); runStreamProtocol(t) })
	t.Run("amqp091-go", func(t *testing.T) { t.Parallel(); runOwnSuite(t, addr) })
	t.Run("amqp091-go recovery", func(t *testing.T) { t.Parallel(); runRecoverySuite(t) })
	t.Run("amqp091-go streams", func(t *testing.T) { t.Parallel(); runStreams(t, addr) })
	t.Run("jms", func(t *testing.T) { t.Parallel(); runJMS(t, rabbitJMS) })
	t.Run("qpid-jms", func(t *testing.T) { t.Parallel(); runJMS(t, qpidJMS) })
	t.Run("STOMP", func(t *testing.T) { t.Parallel(); runSTOMP(t) })
	t.Run("mqtt", func(t *testing.T) { t.Parallel(); runMQTT(t) })
	t.Run("kafka", func(t *testing.T) { t.Parallel(); runKafka(t) })
	t.Run("rocketmq-spring", func(t *testing.T) { t.Parallel(); runRocketMQ(t) })
	t.Run("matrices", func(t *testing.T) { t.Parallel(); runMatrices(t) })
	t.Run("perftest", func(t *testing.T) { t.Parallel(); runPerfTest(t, addr) })
	t.Run("ansible", func(t *testing.T) { t.Parallel(); runAnsible(t) })
	t.Run("rabbitmq_exporter", func(t *testing.T) { t.Parallel(); runExporter(t) })
	for _, c := range clients {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, append(c.prepare(t), amqpURL(addr), prefix(c.name))...)
		})
	}
}

// inMakeTest are the clients that make test runs too: one for each protocol, beside amqp091-go.
var inMakeTest = []string{"pika", "amqp10-go", "stream-go", "paho-mqtt", "stomp.py", "confluent-kafka"}

// prepare builds the client's program if necessary, and returns its command.
func (c client) prepare(t *testing.T) []string {
	if strings.HasPrefix(c.name, "amqp10-") || strings.HasPrefix(c.name, "qpid-") {
		needs.Protocols(t, needs.AMQP10)
	}
	if !slices.Contains(inMakeTest, c.name) {
		long.OnlyIn(t, "interop")
	}
	require(t, c.needs...)
	src := filepath.Join(sources, c.name)
	dir := ""
	if c.build != nil {
		var files []string
		for _, f := range c.keys {
			files = append(files, filepath.Join(src, f))
		}
		dir = cached(t, c.name, digest(t, files...), func(dir string) { c.build(t, src, dir) })
	}
	return c.argv(src, dir)
}

// programEnv keeps the programs' files out of the sources and of the home folder.
var programEnv = []string{"PYTHONDONTWRITEBYTECODE=1", "rocketmq.log.root=rocketmqlogs"}

func (c client) run(t *testing.T, argv ...string) {
	stdout, stderr, err := run(t.TempDir(), programTimeout, programEnv, argv)
	report(t, c.checks, stdout, stderr, err)
}

// amqpURL returns the broker's URL, with the virtual host "/" escaped as the URI scheme requires.
func amqpURL(addr string) string { return "amqp://guest:guest@" + addr + "/%2f" }

// prefix returns the prefix of all names that a client declares, so that neither clients nor runs use the same names.
func prefix(client string) string { return fmt.Sprintf("interop.%s.%d", client, os.Getpid()) }
