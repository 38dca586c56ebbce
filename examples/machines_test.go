package examples_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/hosts"
	"github.com/warrenmq/warren/internal/test/program"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A lab is the machines of one deployment, and its clients.
type lab struct {
	t        *testing.T
	folder   string
	net      *hosts.Network
	machines map[string]*machine
	clients  []*client
	row      []string // of the table, for the current fault
	began    time.Time
}

// able returns what this machine lacks for running deployments, nil if nothing.
func able() error {
	for _, tool := range []string{"haproxy", "keepalived"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("there is no %s command (Debian's packages haproxy and keepalived)", tool)
		}
	}
	net, err := hosts.NewNetwork()
	if err == nil {
		net.Close()
	}
	return err
}

// newLab creates a machine for each line of the folder's hosts file, except for the virtual address.
func newLab(t *testing.T, folder string) *lab {
	t.Helper()
	net, err := hosts.NewNetwork()
	if err != nil {
		t.Fatal(err)
	}
	t.TempDir() // created first, so that the folders are deleted after the programs have ended
	l := &lab{t: t, folder: folder, net: net, machines: map[string]*machine{}, began: time.Now()}
	t.Cleanup(l.close)
	names, err := os.ReadFile(filepath.Join(folder, "hosts"))
	l.must(err)
	for line := range strings.Lines(string(names)) {
		line, comment, _ := strings.Cut(line, "#")
		if f := strings.Fields(line); len(f) == 2 && !strings.Contains(comment, "virtual") {
			l.add(f[1], f[0], "127.0.0.1 localhost\n"+string(names))
		}
	}
	return l
}

func (l *lab) close() {
	for _, m := range l.machines {
		for name := range m.programs {
			m.kill(name)
		}
	}
	for _, c := range l.clients {
		c.leave()
	}
	l.net.Close()
	if l.t.Failed() {
		for _, m := range l.machines {
			for name, log := range m.logs {
				text := log.String()
				l.t.Logf("%s on %s said last:\n%s", name, m.Name, text[max(0, len(text)-3000):])
			}
		}
	}
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// A machine has files in /etc, and running programs.
type machine struct {
	*hosts.Host
	lab      *lab
	data     string // Warren's data directory
	programs map[string]*process
	logs     map[string]*logged
}

func (l *lab) add(name, ip, names string) {
	host, err := l.net.Add(name, ip)
	l.must(err)
	m := &machine{Host: host, lab: l, data: l.t.TempDir(), programs: map[string]*process{}, logs: map[string]*logged{}}
	l.must(host.Own())
	l.must(host.Do(func() error { return os.WriteFile("/etc/hosts", []byte(names), 0o644) }))
	l.machines[name] = m
}

// install copies files of the deployment's folder to the paths named in their first lines, and definitions to the
// folder that warren.conf names.
func (m *machine) install(files ...string) {
	m.lab.t.Helper()
	for _, name := range files {
		text, err := os.ReadFile(filepath.Join(m.lab.folder, name))
		m.lab.must(err)
		to, _, _ := strings.Cut(strings.TrimPrefix(string(text), "# "), " ")
		to = strings.TrimRight(to, ",")
		if filepath.Ext(name) == ".json" {
			to = "/etc/warren/definitions/" + name
		}
		m.lab.must(m.Do(func() error {
			return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, text, 0o644))
		}))
	}
}

func (m *machine) warren() {
	m.lab.t.Helper()
	bin, err := program.Warren.Plain().Build()
	m.lab.must(err)
	m.start("warren", bin, "--config", "/etc/warren", "--data", m.data)
}

func (m *machine) haproxy() { m.start("haproxy", "haproxy", "-db", "-f", "/etc/haproxy/haproxy.cfg") }

func (m *machine) keepalived() {
	m.start("keepalived", "keepalived", "--dont-fork", "--log-console", "--use-file", "/etc/keepalived/keepalived.conf")
}

type process struct {
	process *os.Process
	ended   chan struct{}
}

func (m *machine) start(name string, args ...string) {
	m.lab.t.Helper()
	if m.logs[name] == nil {
		m.logs[name] = &logged{}
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	cmd.Stdout, cmd.Stderr = m.logs[name], m.logs[name]
	cmd.WaitDelay = time.Second
	m.lab.must(m.Start(cmd))
	p := &process{process: cmd.Process, ended: make(chan struct{})}
	go func() { // ends with the process
		cmd.Wait()
		close(p.ended)
	}()
	m.programs[name] = p
}

// ended returns the name of a program that has ended by itself, "" if there is none.
func (l *lab) ended() string {
	for _, m := range l.machines {
		for name, p := range m.programs {
			select {
			case <-p.ended:
				return name + " on " + m.Name
			default:
			}
		}
	}
	return ""
}

// kill ends a program with SIGKILL.
func (m *machine) kill(name string) {
	if p := m.programs[name]; p != nil {
		p.process.Signal(syscall.SIGKILL)
		<-p.ended
		delete(m.programs, name)
	}
}

// stop ends a program with SIGTERM, as an operator does.
func (m *machine) stop(name string) {
	p := m.programs[name]
	delete(m.programs, name)
	p.process.Signal(syscall.SIGTERM)
	select {
	case <-p.ended:
	case <-time.After(wait.Limit):
		p.process.Signal(syscall.SIGKILL)
		<-p.ended
		m.lab.t.Fatalf("%s on %s still ran %v after SIGTERM", name, m.Name, wait.Limit)
	}
}

func (m *machine) signal(name string, s os.Signal) { m.programs[name].process.Signal(s) }

// api sends a request to the machine's management API.
func (m *machine) api(path string, v any) error {
	transport := &http.Transport{DialContext: m.Dial, DisableKeepAlives: true}
	web := http.Client{Transport: transport, Timeout: 10 * time.Second}
	answer, err := web.Get("http://" + login + "@127.0.0.1:15672/api/" + path)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return errors.New(answer.Status)
	}
	return json.NewDecoder(answer.Body).Decode(v)
}

// A logged collects the output of a program.
type logged struct {
	mu  sync.Mutex // guards buf
	buf bytes.Buffer
}

func (l *logged) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logged) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}
