package rabbitmq

import (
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

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/script"
)

// links are the names of the two programs: their own, and RabbitMQ's.
var links = map[string]program.Program{
	"warren": program.Warren, "rabbitmq-server": program.Warren,
	"mqctl": program.Mqctl, "rabbitmqctl": program.Mqctl, "rabbitmq-plugins": program.Mqctl,
	"rabbitmq-diagnostics": program.Mqctl,
}

// TestPrograms plays the scenarios of testdata. Each is a shell session with the programs under RabbitMQ's names, in a
// folder with an empty installation: etc, data, log. The last line is the exit status, unless that is 0.
func TestPrograms(t *testing.T) {
	needs.Protocols(t, needs.MQTT, needs.STOMP, needs.AMQP10)
	if testing.Short() {
		t.Skip("builds and starts the programs")
	}
	bin := t.TempDir()
	for link, p := range links {
		if err := os.Symlink(p.Plain().Path(t), filepath.Join(bin, link)); err != nil {
			t.Fatal(err)
		}
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	host, _, _ = strings.Cut(host, ".")
	script.Run(t, "testdata/*.txt", func(s *script.Scenario) {
		root := t.TempDir()
		for _, dir := range []string{"etc/conf.d", "data"} {
			if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		env := []string{
			"PATH=" + bin + ":" + os.Getenv("PATH"), "HOME=" + root + "/data", "ROOT=" + root, "HOST=" + host,
			"RABBITMQ_CONFIG_BASE=" + root + "/etc",
			"RABBITMQ_DATA_DIR=" + root + "/data",
			"RABBITMQ_LOG_BASE=" + root + "/log",
			"RABBITMQ_NODE_IP_ADDRESS=127.0.0.1", "RABBITMQ_NODE_PORT=" + port(),
			"RABBITMQ_DIST_PORT=" + port(), "OTHER_PORT=" + port(),
			"OTHER_DIST_PORT=" + port(),
			"WARREN_MANAGEMENT__TCP__PORT=none", "WARREN_PROMETHEUS__TCP__PORT=none",
		}
		defer kill(root)
		s.Each(func(commands []string) []string {
			cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.Join(commands, "\n"))
			cmd.Dir, cmd.Env = root, env
			out, err := cmd.CombinedOutput()
			text := strings.NewReplacer(root, "ROOT", "@"+host, "@HOST").Replace(string(out))
			lines := strings.Split(strings.TrimSuffix(moment.ReplaceAllString(text, ""), "\n"), "\n")
			if err != nil {
				lines = append(lines, fmt.Sprint(err))
			}
			return lines
		})
	})
}

// moment matches the parts of a log line that differ between runs: the time and the process ID.
var moment = regexp.MustCompile(`(?m)^\d{4}-\d\d-\d\d \S+ | at PID \d+`)

func port() string {
	_, port, _ := net.SplitHostPort(freeport.Addr())
	return port
}

// kill ends the servers that a scenario has left running.
func kill(root string) {
	files, _ := filepath.Glob(root + "/data/mnesia/*.pid")
	for _, file := range files {
		b, _ := os.ReadFile(file)
		if pid, err := strconv.Atoi(strings.TrimSpace(string(b))); err == nil {
			syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
