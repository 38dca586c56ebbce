package main

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/test/freeport"
)

// configured returns the command with the settings in its file warren.conf. AMQP has a free port.
func configured(t *testing.T, settings string, args ...string) *exec.Cmd {
	cmd := warren(t, append([]string{"--config", "warren.conf"}, args...)...)
	cmd.Env = cmd.Env[:3] // the variables for ports would override the file
	defaults := "management.tcp.port = none\nprometheus.tcp.port = none\nwarren.health.port = none\n" +
		"listeners.tcp.default = " + freeport.Addr() + "\n"
	if err := os.WriteFile(filepath.Join(cmd.Dir, "warren.conf"), []byte(defaults+settings+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return cmd
}

// TestFaults checks that a failed start and an invalid command line are reported in one line on standard error, with
// the remedy and with different exit statuses.
func TestFaults(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	taken := l.Addr().String()
	_, port, _ := net.SplitHostPort(taken)
	data := t.TempDir()
	running := started(t, "--listen", freeport.Addr(), "--data", data)
	certificates, err := filepath.Abs("../../testdata/tls")
	if err != nil {
		t.Fatal(err)
	}
	secure := "\nssl_options.certfile = " + certificates + "/server_cert.pem" +
		"\nssl_options.keyfile = " + certificates + "/server_key.pem"
	const inUse = "address already in use; another broker probably runs: stop it, or choose another port with "
	for _, tt := range []struct {
		args, settings, env string
		want                string
		status              int
	}{
		{"--listen " + taken, "", "", "cannot listen on " + taken + " for AMQP: bind: " + inUse + "--listen", 1},
		{"", "listeners.tcp.default = " + taken, "", inUse + "--listen or listeners.tcp.default", 1},
		{"", "listeners.ssl.mine = " + taken + secure, "", inUse + "listeners.ssl.mine", 1},
		{"", "stream.listeners.tcp.1 = " + taken, "", inUse + "stream.listeners.tcp.1", 1},
		{"", "stream.listeners.ssl.1 = " + taken + secure, "", inUse + "stream.listeners.ssl.1", 1},
		{"", "management.tcp.port = " + port, "", inUse + "management.tcp.port", 1},
		{"", "management.ssl.port = " + port + secure, "", inUse + "management.ssl.port", 1},
		{"", "prometheus.tcp.port = " + port, "", inUse + "prometheus.tcp.port", 1},
		{"", "prometheus.ssl.port = " + port + secure, "", inUse + "prometheus.ssl.port", 1},
		{"", "warren.health.port = " + port, "", inUse + "warren.health.port", 1},
		{"", "warren.cluster_secret = 0123456789abcdefghij\nwarren.cluster_listen = " + taken, "",
			inUse + "warren.cluster_listen", 1},
		{"--listen " + taken, "prometheus.tcp.port = " + port, "", port + " (prometheus.tcp.port)", 1},
		{"--listen 192.0.2.1:5672", "", "", "choose an address of this machine with --listen", 1},
		{"--listen here", "", "", `--listen: listeners.tcp.1: "here" is not a port, host:port`, 78},

		{"--data " + data, "", "", data + " is in use by another process; stop that broker, or choose another", 1},
		{"--data warren.conf", "", "", "not a directory; choose another directory with --data", 1},
		{"--data=", "", "", "name a directory with --data", 78},
		{"", "log.file = /dev/null/x/log", "", "choose another place with log.dir or log.file", 1},
		{"", "warren.pid_file = warren.conf/pid", "", "choose another file with warren.pid_file", 1},

		{"", "frame_max = small", "", `warren.conf:5: frame_max: "small" is not a size such as`, 78},
		{"", "frame_max", "", "warren.conf:5: expected `key = value`", 78},
		{"", "hearbeat = 5", "", "warren.conf:5: unknown setting hearbeat; did you mean heartbeat?", 78},
		{"", "disk_free_limit = 2GB", "", "did you mean disk_free_limit.absolute?", 78},
		{"", "management.port = 8080", "", "did you mean management.tcp.port?", 78},
		{"config", "hearbeat = 5", "", "did you mean heartbeat?", 78},
		{"", "", "WARREN_HEARTBEAT=often", "WARREN_HEARTBEAT: heartbeat: ", 78},
		{"--config none.conf", "", "", "none.conf: no such file", 78},
		{"--join other", "", "", "--join needs the secret that all nodes of the cluster share: set warren.", 78},

		{"--nonsense", "", "", "unknown option --nonsense; 'warren --help' lists the options", 78},
		{"--port 5673", "", "", "unknown option --port; --listen sets the port for AMQP", 78},
		{"-v", "", "", "unknown option -v; ", 78},
		{"--data", "", "", "--data needs a value", 78},
		{"--stopped=perhaps", "", "", "'warren --help' lists the options", 78},
		{"config --data here", "", "", "put options before the command", 78},
		{"config other.conf", "", "", "name a settings file before the command, with --config", 78},
		{"status", "", "", `unknown command "status"; warren without a command starts the broker, and mqctl`, 78},
	} {
		cmd := configured(t, tt.settings, strings.Fields(tt.args)...)
		if tt.env != "" {
			cmd.Env = append(cmd.Env, tt.env)
		}
		refuses(t, cmd, tt.want, tt.status)
	}
	cmd := warren(t)
	cmd.Env = append(cmd.Env, "WARREN_CONFIG_FILE=none.conf")
	refuses(t, cmd, "none.conf: no such file", 78)
	if err := running.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := running.Wait(); err != nil {
		t.Error(err)
	}
}

// refuses checks that cmd ends with the status, and prints one line, which contains want.
func refuses(t *testing.T, cmd *exec.Cmd, want string, status int) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != status {
		t.Errorf("%q: ended with %v, want status %d", want, err, status)
	}
	if said := string(out); !strings.HasPrefix(said, "warren: ") || !strings.Contains(said, want) ||
		strings.Count(said, "\n") != 1 {
		t.Errorf("said %q, want one line with %q", said, want)
	}
}

// TestReady checks the last line of a start, and that the version can be read at its addresses.
func TestReady(t *testing.T) {
	for _, tt := range []struct{ settings, suffix string }{
		{"a_key_of_a_later_version = 1", " (guest/guest)"},
		{"default_pass = other", ""},
		{"default_user = ann", ""},
		{"default_vhost = shop", ""},
		{"management.path_prefix = /mq", "/mq (guest/guest)"},
	} {
		addr := freeport.Addr()
		_, amqp, _ := net.SplitHostPort(addr)
		_, web, _ := net.SplitHostPort(freeport.Addr())
		_, metrics, _ := net.SplitHostPort(freeport.Addr())
		settings := "management.tcp.port = " + web + "\nprometheus.tcp.port = " + metrics + "\n" + tt.settings
		cmd := configured(t, settings, "--listen", amqp)
		log, err := cmd.StderrPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewScanner(log)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "Ready") {
			if strings.Contains(lines.Text(), "plugin") || strings.Contains(lines.Text(), "rabbitmq_") {
				t.Errorf("the log names plugins: %s", lines.Text())
			}
		}
		if want := "Ready: amqp://localhost:" + amqp + ", http://localhost:" + web + tt.suffix; lines.Text() != want {
			t.Fatalf("%s: the start ends with %q, want %q", tt.settings, lines.Text(), want)
		}
		if prefix, ok := strings.CutSuffix(tt.suffix, " (guest/guest)"); ok {
			api := "http://guest:guest@localhost:" + web + prefix + "/api/"
			contains(t, api+"overview", `"warren_version":"`+versions.Release+`"`)
			contains(t, api+"nodes", `"warren_version":"`+versions.Release+`"`)
			contains(t, "http://localhost:"+metrics+"/metrics", `warren_build_info{version="`+versions.Release+`"`)
		}
		cmd.Process.Signal(syscall.SIGTERM)
		io.Copy(io.Discard, log)
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	}
}

// contains checks that the page at url contains want.
func contains(t *testing.T, url, want string) {
	t.Helper()
	res, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); err != nil || !bytes.Contains(body, []byte(want)) {
		t.Errorf("%s: %s, %v, without %s", url, res.Status, err, want)
	}
}
