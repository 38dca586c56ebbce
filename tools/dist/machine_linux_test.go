package main

import (
	"bytes"
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A machine is a copy of this machine on which software can be installed. Its changes end with the test. It has no
// systemd: its systemctl records the calls, and the test starts the unit's command itself.
type machine struct {
	t    *testing.T
	host *hosts.Host
}

func newMachine(t *testing.T) *machine {
	network, err := hosts.NewNetwork()
	if err != nil {
		t.Skip("needs root and network namespaces:", err)
	}
	t.Cleanup(network.Close)
	host, err := network.Add("mq1", "10.0.0.1")
	must(t, err)
	if err := host.Own("/usr", "/var"); err != nil {
		t.Skip("needs overlay file systems:", err)
	}
	m := &machine{t, host}
	m.run(`mkdir -p /run/systemd/system
		rm -rf /usr/sbin/policy-rc.d /usr/bin/systemctl /etc/dpkg/dpkg.cfg.d /etc/warren /var/lib/warren
		printf '#!/bin/sh\necho "$*" >>/run/systemctl.log\n' >/usr/bin/systemctl
		chmod 755 /usr/bin/systemctl`)
	return m
}

func (m *machine) command(args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/run", "LANG=C.UTF-8", "TZ=UTC"}
	return cmd
}

// run runs a script as root, and returns its output. The test ends if a command fails.
func (m *machine) run(script string) string {
	m.t.Helper()
	var out bytes.Buffer
	cmd := m.command("bash", "-e", "-c", script)
	cmd.Stdout, cmd.Stderr = &out, &out
	must(m.t, m.host.Start(cmd))
	if err := cmd.Wait(); err != nil {
		m.t.Fatalf("%s: %v\n%s", script, err, &out)
	}
	return strings.TrimSpace(out.String())
}

// expect runs a script, and compares its output with a regular expression.
func (m *machine) expect(script, pattern string) {
	m.t.Helper()
	if got := m.run(script); !regexp.MustCompile(pattern).MatchString(got) {
		m.t.Errorf("%s prints\n%.2000s\nwant %s", script, got, pattern)
	}
}

// expectSystemctl checks the calls of systemctl since the last check.
func (m *machine) expectSystemctl(calls ...string) {
	m.t.Helper()
	// Debian's wrapper adds options, and asks questions of its own.
	m.expect(`touch /run/systemctl.log
		sed -E 's/--(quiet|system) //g; /^(is-|--version)/d' /run/systemctl.log
		rm /run/systemctl.log`, "^"+strings.Join(calls, "\n")+"$")
}

// startService starts the command of the installed unit, as the unit's user. It returns when the broker is ready.
func (m *machine) startService(prefix string) (stop func()) {
	m.t.Helper()
	setting := func(key string) string { return m.run("sed -n 's/^" + key + "=//p' " + prefix + "/" + unitFile) }
	// A change of the user clears the signal that ends the process with its host.
	args := []string{"setpriv", "--reuid", setting("User"), "--regid", setting("Group"), "--init-groups",
		"--pdeathsig", "keep"}
	cmd := m.command(append(args, strings.Fields(setting("ExecStart"))...)...)
	log, err := os.Create(filepath.Join(m.t.TempDir(), "log"))
	must(m.t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	must(m.t, m.host.Start(cmd))
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }() // ends with the process
	wait.Until(m.t, "the start of the broker", func() bool {
		text, _ := os.ReadFile(log.Name())
		if len(ended) > 0 {
			m.t.Fatalf("the broker has ended: %v\n%s", <-ended, text)
		}
		return bytes.Contains(text, []byte("Server startup complete"))
	})
	return func() {
		m.t.Helper()
		must(m.t, cmd.Process.Signal(syscall.SIGTERM))
		must(m.t, <-ended)
	}
}

// withChannel calls use with a channel of a new connection to the broker.
func (m *machine) withChannel(url string, use func(*amqp.Channel)) {
	m.t.Helper()
	dial := func(network, addr string) (net.Conn, error) { return m.host.Dial(context.Background(), network, addr) }
	conn, err := amqp.DialConfig(url, amqp.Config{Dial: dial})
	must(m.t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	must(m.t, err)
	use(ch)
}
