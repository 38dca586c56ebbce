package main

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A devRun is a process of warren dev.
type devRun struct {
	*exec.Cmd
	t     *testing.T
	lines *bufio.Scanner
}

func devCmd(t *testing.T, dir string, offset int, args ...string) *exec.Cmd {
	cmd := warren(t, append([]string{"dev", "--port-offset", strconv.Itoa(offset)}, args...)...)
	cmd.Dir, cmd.Env = dir, append(cmd.Env[:2], "HOME="+dir) // the variables for ports would override its settings
	return cmd
}

func startDev(t *testing.T, cmd *exec.Cmd) *devRun {
	out, err := cmd.StdoutPipe()
	cmd.Stderr, cmd.Cancel = cmd.Stdout, func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	return &devRun{cmd, t, bufio.NewScanner(out)}
}

// until returns the output up to a line with a text.
func (d *devRun) until(text string) (said string) {
	d.t.Helper()
	for d.lines.Scan() {
		said += d.lines.Text() + "\n"
		if strings.Contains(d.lines.Text(), text) {
			return said
		}
	}
	d.t.Fatalf("it has ended without saying %q:\n%s", text, said)
	return ""
}

func (d *devRun) stop() {
	d.Process.Signal(syscall.SIGTERM)
	if err := d.Wait(); err != nil {
		d.t.Error("it ends with", err)
	}
}

func channelOn(t *testing.T, login string, port int) *client.Channel {
	t.Helper()
	c, err := client.Dial(fmt.Sprintf("amqp://%s@127.0.0.1:%d/", login, port))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

func TestDev(t *testing.T) {
	long.SkipIfShort(t)
	dir, offset := t.TempDir(), freeport.Offset()
	d := startDev(t, devCmd(t, dir, offset))
	said := d.until("Ctrl-C")
	for _, p := range config.PortSets() {
		port, _ := strconv.Atoi(p.Port)
		if !regexp.MustCompile(fmt.Sprintf(`%s +localhost:%d\n`, p.Title, port+offset)).MatchString(said) {
			t.Errorf("no address for %s in\n%s", p.Title, said)
		}
	}
	for _, addr := range regexp.MustCompile(`localhost:\d+`).FindAllString(said, -1) {
		if c, err := net.Dial("tcp", addr); err != nil {
			t.Error(err)
		} else {
			c.Close()
		}
	}
	found := config.DevDirs(func(name string) string { return map[string]string{"HOME": dir}[name] })
	if _, err := os.Stat(strings.Join(found, "") + "/management.sock"); err != nil {
		t.Error("mqctl would not find the broker from another folder:", err)
	}

	os.WriteFile(dir+"/open.conf", []byte("warren.health.ip = 0.0.0.0\n"), 0o600)
	os.WriteFile(dir+"/ann.conf", []byte("default_user = ann\n"), 0o600)
	os.WriteFile(dir+"/guest.conf", []byte("loopback_users = none\n"), 0o600)
	for args, want := range map[string]string{
		"":                            "a broker runs already with its data in data: stop it, or choose another folder",
		"--data b":                    "for AMQP: bind: address already in use.* with --port-offset 10",
		"--data b --host 0.0.0.0":     "the only password is the default: add --password SECRET",
		"--data b --config open.conf": "other machines could reach health checks at 0.0.0.0",
		"--data b --host 0.0.0.0 --password guest":                 "everybody knows the password guest",
		"--data b --host 0.0.0.0 --password a --config guest.conf": "set loopback_users.guest = true",
		"--data b --host 0.0.0.0 --password a --config ann.conf":   "as ann with the default password",
		"--data b --host 192.0.2.1 --password a":                   "choose an address of this machine with --host",
		"--host here":                                              "--host is an IP address",
		"--nodes 2":                                                "--nodes is 1, 3 or 5",
		"--port-offset 9000":                                       "--port-offset is between",
		"--listen 1":                                               "unknown option --listen; 'warren dev --help'",
	} {
		out, err := devCmd(t, dir, offset, strings.Fields(args)...).CombinedOutput()
		if err == nil || !regexp.MustCompile("^warren: .*"+want+".*\n$").Match(out) {
			t.Errorf("%s: ends with %v and %q, want %q", args, err, out, want)
		}
	}
	d.stop()

	// The password has an effect on a folder that has been used without it.
	d = startDev(t, devCmd(t, dir, offset, "--password", "s3cret"))
	d.until("Ctrl-C")
	ch := channelOn(t, "admin:s3cret", 5672+offset)
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Error(err)
	}
	d.stop()
}

// A key at the terminal kills a node and starts it again, and the cluster keeps a confirmed message meanwhile.
func TestDevCluster(t *testing.T) {
	long.SkipIfShort(t)
	script, err := exec.LookPath("script")
	if err != nil {
		t.Skip("needs script, for a terminal")
	}
	dir, offset := t.TempDir(), freeport.Offset()
	cmd := devCmd(t, dir, offset, "--nodes", "3")
	cmd.Path, cmd.Args = script, []string{"script", "-qec", "exec " + strings.Join(cmd.Args, " "), "/dev/null"}
	keys, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	d := startDev(t, cmd)
	d.until("Ctrl-C")
	ch := channelOn(t, "guest:guest", 5672+offset)
	ch.QueueDeclare("q", true, false, false, false, nil) // an error closes the channel
	ch.Confirm(false)
	confirm, err := ch.PublishWithDeferredConfirm("", "q", true, false, client.Publishing{Body: []byte("kept")})
	if err != nil || !confirm.Wait() {
		t.Fatal("not confirmed:", err)
	}
	fmt.Fprint(keys, "x90")
	d.until("node0 is down (signal: killed). Press 0")
	wait.Until(t, "node1 has the message", func() bool {
		got, _, _ := channelOn(t, "guest:guest", 5772+offset).Get("q", true)
		return string(got.Body) == "kept"
	})
	fmt.Fprint(keys, "0")
	d.until("node0 is starting")
	wait.UntilNil(t, "node0 serves again", func() error {
		c, err := client.Dial(fmt.Sprint("amqp://guest:guest@127.0.0.1:", 5672+offset))
		if err == nil {
			c.Close()
		}
		return err
	})
	fmt.Fprint(keys, "\x03")
	if err := d.Wait(); err != nil {
		t.Error("Ctrl-C ends it with", err)
	}
	if left, _ := filepath.Glob(dir + "/data/cluster/*.pid"); left != nil {
		t.Error("nodes are left:", left)
	}

	os.RemoveAll(dir + "/data/cluster/node2/lock")
	os.Mkdir(dir+"/data/cluster/node2/lock", 0o700)
	const want = "node2 does not start: warren: open the data directory's lock"
	if out, err := devCmd(t, dir, offset, "--nodes", "3").CombinedOutput(); !strings.Contains(string(out), want) {
		t.Errorf("ends with %v and %q, want %q", err, out, want)
	}
}
