package interop

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"time"
)

// root is the repository's top folder, sources the folder with the clients' programs and manifests; both are absolute.
var (
	root, _ = filepath.Abs("../../..")
	sources = filepath.Join(root, "testdata", "clients")
)

// A need is a part of the operating system that a client requires: a command that succeeds if the part is installed,
// and the Debian package that contains it ("": none).
type need struct {
	what, debian string
	probe        []string
}

var (
	python = need{"Python 3.15 or newer with venv", "",
		[]string{"python3", "-c", "import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 15))"}}
	node    = need{"Node.js 26 or newer", "", atLeast("node --version", "v", 26)}
	npm     = need{"npm", "", []string{"npm", "--version"}}
	javac   = need{"JDK 25 or newer", "", atLeast("javac --version", "javac ", 25)}
	maven   = need{"Maven", "maven", []string{"sh", "-c", "command -v mvn"}}
	php     = need{"PHP", "php-cli", []string{"php", "-v"}}
	phpSets = need{"php-mbstring", "php-mbstring", []string{"php", "-r", "exit((int) !extension_loaded('mbstring'));"}}
	phpAMQP = need{"php-amqplib", "php-amqplib",
		[]string{"php", "-r", "exit((int) !@include '/usr/share/php/PhpAmqpLib/autoload.php');"}}
	tools = need{"amqp-tools", "amqp-tools", []string{"amqp-publish", "--usage"}}
	ruby  = need{"Ruby", "ruby", []string{"ruby", "--version"}}
	bunny = need{"Bunny", "ruby-bunny", []string{"ruby", "-e", "require 'bunny'"}}
	cargo = need{"Rust 1.100 or newer", "", atLeast("cargo --version", "cargo 1.", 100)}
	// pip compiles Qpid Proton, which RabbitMQ's client of AMQP 1.0 needs.
	pythonHeaders = need{"a C compiler and Python's headers", "", []string{"sh", "-c",
		`command -v cc && test -f "$(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))')/Python.h"`}}
)

// atLeast returns a probe for a command that prints prefix and then a version number, which must be least or higher.
func atLeast(command, prefix string, least int) []string {
	return []string{"sh", "-c", fmt.Sprintf(`v=$(%s) && v=${v#%q} && [ "${v%%%%.*}" -ge %d ]`, command, prefix, least)}
}

// setup guards the cache and the package manager: one client at a time is set up.
var setup sync.Mutex

// require skips the test unless all needs are met. It installs missing packages first if that was requested.
func require(t *testing.T, needs ...need) {
	setup.Lock()
	defer setup.Unlock()
	for _, n := range needs {
		if n.met() {
			continue
		}
		if n.debian != "" && os.Getenv("WARREN_INSTALL") == "1" && os.Getuid() == 0 {
			install(t, n.debian)
			if n.met() {
				continue
			}
		}
		hint := ""
		if n.debian != "" {
			hint = fmt.Sprintf(": apt-get install %s", n.debian)
		}
		t.Skipf("needs %s%s", n.what, hint)
	}
}

func (n need) met() bool { return exec.Command(n.probe[0], n.probe[1:]...).Run() == nil }

func install(t *testing.T, pkg string) {
	for _, args := range [][]string{{"update", "-qq"}, {"install", "-qq", "-y", "--no-install-recommends", pkg}} {
		cmd := exec.Command("apt-get", args...)
		cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Logf("apt-get %v: %v\n%s", args, err, lastLines(string(out), 20))
			return
		}
	}
}

// cached returns the client's folder in the cache. Unless an earlier call completed it with the same key, it is emptied
// and build fills it; build fails the test if it cannot.
func cached(t *testing.T, client, key string, build func(dir string)) string {
	base := os.Getenv("WARREN_CACHE")
	if base == "" {
		base = filepath.Join(root, ".cache", "interop")
	}
	dir, err := filepath.Abs(filepath.Join(base, client))
	if err != nil {
		t.Fatal(err)
	}
	setup.Lock()
	defer setup.Unlock()
	complete := filepath.Join(dir, "complete") // contains the key, and is written last
	if got, err := os.ReadFile(complete); err == nil && string(got) == key {
		return dir
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	build(dir)
	if err := os.WriteFile(complete, []byte(key), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// digest returns a key for cached that changes with the content of any of the files.
func digest(t *testing.T, files ...string) string {
	h := sha256.New()
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(h, "%s %d\n%s", filepath.Base(f), len(b), b)
	}
	return fmt.Sprintf("%x\n", h.Sum(nil))
}

// A step of a build mostly downloads libraries. The network may fail for a moment, and a registry may stop answering,
// for which some tools wait without a limit: therefore a step is tried several times. Each try reuses the downloads and
// the compiled files of the one before.
const (
	tries      = 4
	tryTimeout = 6 * time.Minute
)

// offline matches what the tools of the languages print on a machine without a network.
var offline = regexp.MustCompile(`(?i)module lookup disabled|no such host|dial tcp: lookup|network is unreachable|` +
	`failure in name resolution|name or service not known|could(n't| not) resolve host|ENOTFOUND|EAI_AGAIN`)

// must runs a step of a build in dir. The step may be killed at any moment and run again. Without a network the test is
// skipped, except in CI.
func must(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	for try := 1; ; try++ {
		stdout, stderr, err := run(dir, tryTimeout, nil, append([]string{name}, args...))
		if err == nil {
			return
		}
		said := fmt.Sprintf("%s %v: %v\n%s\n%s", name, args, err, lastLines(stdout, 40), lastLines(stderr, 40))
		if offline.MatchString(stdout+stderr) && os.Getenv("CI") == "" {
			t.Log(said)
			t.Skip("needs a network, to download the client's libraries once")
		}
		if try == tries {
			t.Fatal(said)
		}
		t.Log(said)
		<-time.After(time.Duration(try) * 15 * time.Second)
	}
}
