package interop

import (
	"bufio"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/program"
)

var namespaces = need{"network namespaces for this user, and ip, nsenter and script", "iproute2", []string{"sh", "-c",
	"PATH=$PATH:/usr/sbin; unshare -r --net --mount ip link set lo up && nsenter --version && script --version"}}

// A sandbox is a reader's machine: a folder like the repository after `make build`, and a network namespace. In the
// namespace the default ports are free, and no example reaches another machine. Unlike package hosts it needs no root.
type sandbox struct {
	dir   string
	enter []string // the command that runs its arguments in the namespace
}

func newSandbox(t *testing.T) *sandbox {
	require(t, namespaces)
	dir, err := os.MkdirTemp("", "examples") // the path of t.TempDir can be too long for the broker's Unix socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if err := os.Mkdir(filepath.Join(dir, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	symlink(t, program.Warren.Path(t), filepath.Join(dir, "bin", "warren"))
	symlink(t, program.Mqctl.Path(t), filepath.Join(dir, "bin", "mqctl"))
	symlink(t, filepath.Join(root, "examples"), filepath.Join(dir, "examples"))
	writeFile(t, filepath.Join(dir, ".curlrc"), "fail-with-body\n") // or curl ends with 0 after a refusal

	// The mounts hide a broker that is installed on this machine, which mqctl would find by its data folder.
	const isolate = `PATH=$PATH:/usr/sbin; ip link set lo up
		for d in /var/lib/warren /var/lib/rabbitmq; do [ ! -d $d ] || mount -t tmpfs none $d; done
		echo ready; exec sleep 1d`
	owner := start(t, dir, "ready", "unshare", "--map-root-user", "--net", "--mount", "sh", "-ec", isolate)
	enter := []string{"nsenter", "--target", strconv.Itoa(owner), "--user", "--net", "--mount"}
	enter = append(enter, "--preserve-credentials", "env", "--chdir", dir)
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(v, "=")
		if len(withoutBrokerSettings([]string{v})) == 0 || strings.HasPrefix(name, "MQCTL_") {
			enter = append(enter, "-u", name)
		}
	}
	enter = append(enter, "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	enter = append(enter, "SHELL=bash", "CURL_HOME="+dir, "XDG_STATE_HOME="+dir, "no_proxy=*")
	return &sandbox{dir, append(enter, programEnv...)}
}

// startBroker does what `make run` does, until t ends. settings are environment variables.
func (s *sandbox) startBroker(t *testing.T, settings ...string) {
	start(t, s.dir, "Ctrl-C", s.argv(append(settings, "bin/warren", "dev")...)...)
}

// startCluster does what `make cluster` does, until t ends.
func (s *sandbox) startCluster(t *testing.T) {
	start(t, s.dir, "Ctrl-C", s.argv("bin/warren", "dev", "--nodes", "3")...)
}

// atTerminal runs a script, and returns what a person would see: mqctl and curl print something else into a pipe.
func (s *sandbox) atTerminal(script string) (string, error) {
	argv := s.argv("script", "--quiet", "--return", "--command", script, "/dev/null")
	stdout, stderr, err := run(s.dir, exampleTimeout, nil, argv)
	return stdout + stderr, err
}

func (s *sandbox) argv(argv ...string) []string { return slices.Concat(s.enter, argv) }

// start runs a program, and returns its process id when it has printed a line that begins with ready. The program and
// its children are killed when t ends.
func start(t *testing.T, dir, ready string, argv ...string) int {
	ctx, cancel := context.WithCancel(context.Background())
	cmd := command(ctx, dir, nil, argv)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		cmd.Wait()
	})
	late := time.AfterFunc(startTimeout, cancel)
	defer late.Stop()
	said := ""
	for lines := bufio.NewScanner(out); lines.Scan(); said += lines.Text() + "\n" {
		if strings.HasPrefix(lines.Text(), ready) {
			go io.Copy(io.Discard, out) // ends with the program
			return cmd.Process.Pid
		}
	}
	t.Fatalf("%s has ended before it printed %q:\n%s", argv[len(argv)-1], ready, lastLines(said, 40))
	return 0
}
