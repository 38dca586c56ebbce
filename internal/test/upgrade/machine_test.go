// Package upgrade tests upgrades with real programs: the last release beside the working tree, and the data folder of
// each release. `make test` runs only the data folders, `make upgrade-test` everything.
//
// While CHANGELOG.md names no release, or the clone lacks its commit, the working tree plays the release. While the
// working tree has no newer cluster version than the release, it is built with the tag nextrelease, which adds one.
package upgrade

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

const root = "../../../"

func TestMain(m *testing.M) {
	wait.RaiseParallelism()
	long.ExitIfShort()
	m.Run()
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// A build is a warren, with the newest cluster version that it supports.
type build struct {
	path        string
	version     int
	testFeature bool // see broker.AddTestFeature
}

func workingTree(t *testing.T) build {
	return build{path: program.Warren.Path(t), version: versions.Newest()}
}

var from = flag.String("from", "", "the release from which to upgrade, such as 0.1.0; by default the last")

// builds returns the two ends of an upgrade.
func builds(t *testing.T) (release, next build) { return buildsFrom(t, *from) }

// buildsFrom is builds for the release with a name; "" for the last.
func buildsFrom(t *testing.T, name string) (release, next build) {
	releases, err := program.Releases()
	must(t, err)
	releases = slices.DeleteFunc(releases, func(r program.Release) bool { return name != "" && r.Name != name })
	if name != "" && len(releases) == 0 {
		t.Fatalf("CHANGELOG.md has no release %s", name)
	}
	release, next = workingTree(t), workingTree(t)
	if len(releases) > 0 {
		path, err := releases[0].Build()
		if errors.Is(err, program.ErrNoCommit) { // the skipped subtest gets on the list at the end of make test
			t.Run("last release", func(t *testing.T) { t.Skipf("needs %v. The working tree plays the release", err) })
		} else {
			must(t, err)
			release = build{path: path, version: releases[0].ClusterVersion}
		}
	}
	if next.version == release.version {
		next = build{program.Warren.Tagged("nextrelease").Path(t), next.version + 1, true}
	}
	t.Logf("from %s (cluster version %d) to %s (%d)", release.path, release.version, next.path, next.version)
	return release, next
}

// A machine has a node as docs/guides/install.md sets it up, in a temporary folder.
type machine struct {
	t                    *testing.T
	name                 string
	bin, conf, data, log string // paths
	url                  string
	api                  *client.Client

	process *os.Process // nil while the node is stopped
	exited  chan error  // gets the result of process
}

func newMachine(t *testing.T, name, settings string) *machine {
	dir, addr := t.TempDir(), freeport.Addr()
	m := &machine{
		t: t, name: name + "@test", url: "amqp://guest:guest@" + addr + "/",
		bin: dir + "/bin", conf: dir + "/warren.conf", data: dir + "/data", log: dir + "/log",
	}
	settings += fmt.Sprintf("warren.node_name = %s\nlisteners.tcp.1 = %s\n", m.name, addr)
	settings += "stream.listeners.tcp = none\nmanagement.tcp.port = none\n" +
		"prometheus.tcp.port = none\nwarren.health.port = none\n"
	var err error
	m.api, err = client.New(client.Options{Dir: m.data})
	must(t, err, os.WriteFile(m.conf, []byte(settings), 0o600))
	t.Cleanup(func() {
		m.api.Close()
		if m.process != nil {
			m.kill()
		}
		if log, _ := os.ReadFile(m.log); t.Failed() {
			t.Logf("the log of %s ends with:\n%s", m.name, log[max(0, len(log)-5000):])
		}
	})
	return m
}

// newCluster returns the machines of a cluster, whose first machine is the founder.
func newCluster(t *testing.T, size int, settings string) (all []*machine) {
	addresses := make([]string, size)
	for i := range addresses {
		addresses[i] = freeport.Addr()
	}
	slices.Sort(addresses)
	settings += "warren.cluster_secret = a secret of the tests alone\ncluster_formation.discovery_retry_interval = 50\n"
	for i, a := range addresses {
		settings += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", i+1, a)
	}
	for i, a := range addresses {
		all = append(all, newMachine(t, fmt.Sprint("node", i+1), settings+"warren.cluster_listen = "+a+"\n"))
	}
	return all
}

// unpack puts the programs of a build into dir/bin, as its archive would. mqctl is always that of the working tree.
func (b build) unpack(t *testing.T, dir string) string {
	bin := filepath.Join(dir, "bin")
	must(t, os.RemoveAll(bin), os.Mkdir(bin, 0o700))
	must(t, os.Symlink(b.path, bin+"/warren"), os.Symlink(program.Mqctl.Path(t), bin+"/mqctl"))
	return dir
}

// command returns a command whose environment has no settings, and in which mqctl finds the machine's node.
func (m *machine) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Env = []string{"PATH=" + m.bin + ":" + os.Getenv("PATH"), "WARREN_DATA_DIR=" + m.data}
	return cmd
}

// launch starts the installed program without waiting for it.
func (m *machine) launch() {
	log, err := os.OpenFile(m.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	must(m.t, err)
	defer log.Close()
	cmd := m.command(m.bin+"/warren", "--config", m.conf, "--data", m.data)
	cmd.Stdout, cmd.Stderr = log, log
	must(m.t, cmd.Start())
	exited := make(chan error, 1)
	m.process, m.exited = cmd.Process, exited
	go func() { exited <- cmd.Wait() }() // ends with the process
}

// await returns nil when the node serves, or an error with the last line of its log when it has ended.
func (m *machine) await() (err error) {
	m.t.Helper()
	wait.Until(m.t, m.name+" starts", func() bool {
		select {
		case status := <-m.exited:
			log, _ := os.ReadFile(m.log)
			lines := strings.Split(strings.TrimSpace(string(log)), "\n")
			m.process, err = nil, fmt.Errorf("%s has ended: %v: %s", m.name, status, lines[len(lines)-1])
			return true
		default:
			return m.api.Get(m.t.Context(), "/whoami", nil) == nil
		}
	})
	return err
}

// start installs a build on machines, and starts them at the same time.
func start(b build, machines ...*machine) (err error) {
	for _, m := range machines {
		b.unpack(m.t, filepath.Dir(m.bin))
		m.launch()
	}
	for _, m := range machines {
		err = errors.Join(err, m.await())
	}
	return err
}

func (m *machine) end(signal os.Signal) error {
	must(m.t, m.process.Signal(signal))
	wait.Until(m.t, m.name+" ends", func() bool { return len(m.exited) > 0 })
	m.process = nil
	return <-m.exited
}

func (m *machine) stop() { must(m.t, m.end(syscall.SIGTERM)) }
func (m *machine) kill() { m.end(syscall.SIGKILL) }

// mqctl runs mqctl, and requires an exit status and a text in the output.
func (m *machine) mqctl(status int, want string, args ...string) {
	m.t.Helper()
	cmd := m.command(m.bin+"/mqctl", args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status || !strings.Contains(string(out), want) {
		m.t.Fatalf("%s: mqctl %q: %v, want the status %d and %q:\n%s", m.name, args, err, status, want, out)
	}
}

// channel returns a channel with confirms, on a connection of its own.
func (m *machine) channel() *amqp.Channel {
	m.t.Helper()
	conn, err := amqp.Dial(m.url)
	must(m.t, err)
	m.t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must(m.t, err)
	must(m.t, ch.Confirm(false))
	return ch
}

// publish publishes a persistent message, and waits for its confirm.
func publish(t *testing.T, ch *amqp.Channel, exchange, key, body string, headers amqp.Table) {
	t.Helper()
	m := amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers, Body: []byte(body)}
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, m)
	if err != nil || !confirm.Wait() {
		t.Fatalf("%q for %s is not confirmed: %v", body, key, err)
	}
}

// A status is the answer of GET /api/warren/upgrade.
type status struct {
	Version     int      `json:"cluster_version"`
	CanRollBack bool     `json:"can_roll_back"`
	Held        bool     `json:"held"`
	FinalizeAt  string   `json:"finalize_at"`
	Waiting     []string `json:"waiting_features"`
	Nodes       []struct{ Running bool }
}

func (s status) allRun() bool {
	return !slices.ContainsFunc(s.Nodes, func(n struct{ Running bool }) bool { return !n.Running })
}

func (m *machine) status() (s status) {
	m.t.Helper()
	must(m.t, m.api.Get(m.t.Context(), "/warren/upgrade", &s))
	return s
}
