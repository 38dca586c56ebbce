package interop

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/program"
)

// unpackModules keeps the 0.4 MB of Ansible's package that belong to RabbitMQ's modules.
const unpackModules = `
import glob, zipfile
with zipfile.ZipFile(*glob.glob("wheel/*.whl")) as package:
    ours = "ansible_collections/community/rabbitmq/"
    package.extractall(members=[n for n in package.namelist() if n.startswith(ours)])
`

// runAnsible runs each playbook against a Warren under RabbitMQ's names: the modules call rabbitmqctl and other tools,
// or use the management API. Each task has to report the same changes and the same failures as with RabbitMQ 3.13.7.
func runAnsible(t *testing.T) {
	long.OnlyIn(t, "interop")
	if os.Getenv("WARREN_INTEROP_ADDR") != "" {
		t.Skip("the modules call programs on the broker's machine")
	}
	require(t, python)
	src := filepath.Join(sources, "ansible")
	requirements, collection := filepath.Join(src, "requirements.txt"), filepath.Join(src, "collection.txt")
	dir := cached(t, "ansible", digest(t, requirements, collection), func(dir string) {
		// The playbooks do not need Ansible's other dependencies.
		must(t, dir, "sh", "-c", "python3 -m venv --clear venv && "+
			"venv/bin/python -m pip install --quiet --no-deps -r $0", requirements)
		must(t, dir, "sh", "-c", "rm -rf wheel && "+
			"venv/bin/python -m pip download --quiet --no-cache-dir --no-deps -d wheel -r $0", collection)
		must(t, dir, "sh", "-c", "venv/bin/python -c \"$0\" && rm -r wheel", unpackModules)
	})
	for _, name := range []string{"commands", "http"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			want, err := os.ReadFile(filepath.Join(src, name+".txt"))
			if err != nil {
				t.Fatal(err)
			}
			amqp, api := freeport.Addr(), freeport.Addr()
			env := append(startInstalled(t, amqp, api), "LC_ALL=C.UTF-8",
				"ANSIBLE_CONFIG="+filepath.Join(src, "ansible.cfg"), "ANSIBLE_HOME="+t.TempDir(),
				"ANSIBLE_COLLECTIONS_PATH="+dir)
			argv := []string{
				filepath.Join(dir, "venv/bin/ansible-playbook"),
				"-e", "amqp_port=" + port(amqp), "-e", "api_port=" + port(api), name + ".yml",
			}
			stdout, stderr, err := run(src, programTimeout, env, argv)
			if got := transcript(stdout); err != nil || got != string(want) {
				t.Errorf("%v\n%s\ngot:\n%s\nwant:\n%s\nAnsible says:\n%s", err, stderr, got, want, stdout)
			}
		})
	}
}

var (
	ansibleTitle  = regexp.MustCompile(`^(PLAY|TASK) \[(.*)\] \*`)
	ansibleResult = regexp.MustCompile(`^(ok|changed|fatal): \[localhost\](?:: FAILED! => (.*))?`)
)

// transcript returns a line for each task below the name of its play: its result, and the exit status or HTTP status if
// it failed with one.
func transcript(stdout string) string {
	var out strings.Builder
	task := ""
	for line := range strings.Lines(stdout) {
		if m := ansibleTitle.FindStringSubmatch(line); m != nil && m[1] == "PLAY" {
			fmt.Fprintln(&out, m[2])
		} else if m != nil {
			task = m[2]
		}
		if m := ansibleResult.FindStringSubmatch(line); m != nil {
			var failure struct{ RC, Status int }
			json.Unmarshal([]byte(m[2]), &failure) // empty unless it failed
			result := m[1]
			if code := failure.RC + failure.Status; code != 0 {
				result = fmt.Sprint(result, " ", code)
			}
			fmt.Fprintf(&out, "  %-9s  %s\n", result, task)
		}
	}
	return out.String()
}

// startInstalled starts a Warren under the name rabbitmq-server, and returns the environment in which RabbitMQ's tools
// find it.
func startInstalled(t *testing.T, amqp, api string) (env []string) {
	base, bin := t.TempDir(), t.TempDir()
	warren, mqctl := program.Warren.Path(t), program.Mqctl.Path(t)
	for name, target := range map[string]string{"rabbitmq-server": warren, "rabbitmqctl": mqctl,
		"rabbitmq-plugins": mqctl, "rabbitmq-diagnostics": mqctl, "rabbitmq-upgrade": mqctl} {
		if err := os.Symlink(target, filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range []string{"etc", "data"} {
		if err := os.Mkdir(filepath.Join(base, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	env = append(withoutBrokerSettings(os.Environ()), "PATH="+bin+":"+os.Getenv("PATH"), "HOME="+base+"/data",
		"RABBITMQ_CONFIG_BASE="+base+"/etc", "RABBITMQ_DATA_DIR="+base+"/data", "RABBITMQ_LOG_BASE="+base+"/log",
		"RABBITMQ_NODE_IP_ADDRESS=127.0.0.1", "RABBITMQ_NODE_PORT="+port(amqp),
		"RABBITMQ_DIST_PORT="+port(freeport.Addr()),
		"WARREN_MANAGEMENT__TCP__PORT="+port(api), "WARREN_PROMETHEUS__TCP__PORT=none")
	cmd := exec.Command(filepath.Join(bin, "rabbitmq-server"))
	cmd.Env = env
	serve(t, cmd, amqp)
	return env
}

func port(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}
