package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/program"
)

const (
	adminURL        = "amqp://admin:s3cret@127.0.0.1/"
	monitoringFiles = "^alerts.yml\ndashboard.json\nprometheus.yml$"
)

// testContents returns the files of an installation with the programs that the other tests use too.
var testContents = sync.OnceValues(func() ([]file, error) {
	warren, err := program.Warren.Build()
	if err != nil {
		return nil, err
	}
	if _, err := program.Mqctl.Build(); err != nil {
		return nil, err
	}
	return testDistribution("1.0.0", filepath.Dir(warren)).contents(thisPlatform)
})

func saved(t *testing.T, a artifact) string {
	dir := t.TempDir()
	_, err := a.save(dir)
	must(t, err)
	return filepath.Join(dir, a.name)
}

// withNewSettings returns the files of a later version, whose settings file differs.
func withNewSettings(files []file) []file {
	files = slices.Clone(files)
	i := slices.IndexFunc(files, func(f file) bool { return f.name == settingsFile })
	files[i].data = []byte("# The settings of the later version.\n")
	return files
}

// TestPackages installs, upgrades, removes and reinstalls each package with its package manager. The operator's
// settings and a persistent message must survive.
func TestPackages(t *testing.T) {
	long.OnlyIn(t, "test-all")
	t.Parallel()
	for _, test := range []struct {
		manager                  string
		format                   format
		install, remove, version string
		metadata, wantMetadata   string
	}{{
		manager: "dpkg", format: debFormat,
		// The trigger of man-db would index all pages of this machine.
		install: "dpkg --no-triggers --force-confold --install ", remove: "dpkg --no-triggers --purge warren",
		version:      "dpkg-query --show --showformat '${Version}' warren",
		metadata:     "dpkg --verify warren; dpkg-query --show --showformat '${Pre-Depends}${Conffiles}' warren",
		wantMetadata: `^passwd /etc/warren/warren.conf \w+$`,
	}, {
		manager: "rpm", format: rpmFormat,
		// On Debian the database of rpm is empty, so no dependency is met.
		install: "rpm --upgrade --nodeps ", remove: "rpm --erase warren",
		version: "rpm --query --queryformat '%{VERSION}-%{RELEASE}' warren",
		metadata: "rpm --verify --nodeps warren; rpm --query --configfiles warren; " +
			"rpm --query --queryformat '%{LICENSE} %{BUILDHOST} %{BUILDTIME:date} [%{REQUIRES} ]' warren",
		wantMetadata: `^/etc/warren/warren.conf\nApache-2.0 localhost .*Jan 15 08:00:00 2027 .*/usr/sbin/useradd`,
	}} {
		t.Run(test.manager, func(t *testing.T) {
			t.Parallel()
			if _, err := exec.LookPath(test.manager); err != nil {
				t.Skipf("needs %s: apt-get install %[1]s", test.manager)
			}
			m := newMachine(t)
			files, err := testContents()
			must(t, err)
			d := distribution{version: "1.0.0", created: created}
			older := saved(t, d.linuxPackage(test.format, thisPlatform, files))
			d.version = "1.1.0"
			newer := saved(t, d.linuxPackage(test.format, thisPlatform, withNewSettings(files)))
			m.run("echo RabbitMQ | tee /usr/bin/rabbitmqctl >/usr/sbin/rabbitmqctl")

			m.expect(test.install+older, "not started")
			m.expectSystemctl("daemon-reload")
			m.expect(test.metadata, test.wantMetadata)
			m.expect("stat -c '%U:%G %a' /etc/warren/warren.conf /var/lib/warren",
				"^root:warren 640\nwarren:warren 700$")
			m.expect("stat -c %y /usr/bin/warren", "^2027-01-15 08:00:00")
			m.expect("cat /usr/bin/rabbitmqctl /usr/sbin/rabbitmqctl", "^RabbitMQ\nRabbitMQ$")
			m.run("test -s /usr/" + test.format.zshFile)
			m.expect("ls /usr/share/warren/monitoring", monitoringFiles)
			m.run(`printf 'default_user = admin\ndefault_pass = s3cret\n' >>/etc/warren/warren.conf`)
			stop := m.startService("/usr")
			m.withChannel(adminURL, func(ch *amqp.Channel) { publish(t, ch) })

			m.run(test.install + newer)
			m.expectSystemctl("daemon-reload", "try-restart warren.service")
			m.expect(test.version, "^1.1.0-1$")
			m.expect("cat /etc/warren/warren.conf", "default_user = admin")
			stop()
			stop = m.startService("/usr")
			m.withChannel(adminURL, func(ch *amqp.Channel) { findMessage(t, ch) })
			m.expect("/usr/lib/warren/bin/rabbitmqctl -s list_queues name", "^orders$")
			stop()

			m.expect(test.remove, "stay in /var/lib/warren")
			m.expectSystemctl("disable --now warren.service", "daemon-reload(\ndaemon-reload)?") // a purge reloads too
			m.expect("ls -d /usr/{bin,lib,share,share/doc,lib/systemd/system}/{warren,mqctl}* 2>/dev/null || true",
				"^$")

			m.run(test.install + newer)
			defer m.startService("/usr")()
			m.withChannel(adminURL, func(ch *amqp.Channel) { findMessage(t, ch) })
		})
	}
}

func publish(t *testing.T, ch *amqp.Channel) {
	_, err := ch.QueueDeclare("orders", true, false, false, false, nil)
	must(t, err)
	must(t, ch.Confirm(false))
	message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("order 1")}
	confirm, err := ch.PublishWithDeferredConfirm("", "orders", true, false, message)
	must(t, err)
	if !confirm.Wait() {
		t.Fatal("the message is not confirmed")
	}
}

// findMessage checks that the published message is in its queue, and leaves it there.
func findMessage(t *testing.T, ch *amqp.Channel) {
	t.Helper()
	message, _, err := ch.Get("orders", false)
	if err != nil || string(message.Body) != "order 1" {
		t.Fatalf("the queue has %q: %v", message.Body, err)
	}
}

// TestArchive installs the archive with the commands of docs/guides/install.md, and uses what it contains.
func TestArchive(t *testing.T) {
	long.OnlyIn(t, "test-all")
	t.Parallel()
	m := newMachine(t)
	files, err := testContents()
	must(t, err)
	d := distribution{version: "1.0.0", created: created}
	archive := saved(t, d.archive(thisPlatform, files))
	asTested := strings.NewReplacer("sudo ", "", "warren-VERSION-linux-amd64.tar.gz", archive)
	m.run(asTested.Replace(documentedCommands(t, "## From an archive")))
	m.expectSystemctl("daemon-reload", "enable --now warren")
	m.run("install -d -o warren /var/lib/warren") // as systemd does for StateDirectory
	defer m.startService("/usr/local")()
	m.withChannel("amqp://127.0.0.1/", func(ch *amqp.Channel) { publish(t, ch) })

	m.expect("/usr/local/lib/warren/bin/rabbitmqctl -s list_queues name", "^orders$")
	m.expect("grep ==== /usr/local/share/doc/warren/THIRD-PARTY-LICENSES", "(?s)Go: LICENSE.*hashicorp/raft v")
	m.expect("ls /usr/local/share/warren/monitoring", monitoringFiles)
	m.expect("cd /usr/local/share/doc/warren/docs; ls {rabbitmq,kafka,mqtt,jms}/README.md | wc -l", "^4$")
	// The settings that the file offers as comments must exist.
	m.expect(`sed -nE 's/^# ([a-z][a-z_.0-9]* = )/\1/p' /etc/warren/warren.conf | grep -v 'ssl\|cluster' >/run/all.conf
		warren --config /run/all.conf config >/dev/null`, "^$")

	for _, test := range []struct{ program, script, want string }{
		{"man", "man --warnings --nh --nj mqctl", `(?s)^MQCTL\(1\).*\n +list_queues\n`},
		{"man", "man --warnings --nh --nj warren.conf", `(?s)^WARREN.CONF\(5\).*\n +default_user\n.*guest`},
		{"man", "man --warnings --nh --nj warren", `(?s)^WARREN\(8\).*--data DIR.*SIGHUP`},
		{"bash", `. /usr/local/share/bash-completion/completions/mqctl
			COMP_WORDS=(mqctl purge_queue or) COMP_CWORD=2
			_mqctl || true
			echo "${COMPREPLY[@]}"`, "^orders$"},
		{"zsh", `zsh -fc 'autoload _mqctl; _describe() { print -l ${(P)2} }
			words=(mqctl purge_queue or) CURRENT=3; _mqctl'`, "^orders$"},
		{"fish", `fish -N -c 'source /usr/local/share/fish/vendor_completions.d/mqctl.fish
			complete -C "mqctl purge_queue or"'`, "^orders$"},
	} {
		t.Run(test.program, func(t *testing.T) {
			if _, err := exec.LookPath(test.program); err != nil {
				t.Skipf("needs %s: apt-get install %[1]s", test.program)
			}
			(&machine{t, m.host}).expect(test.script, test.want)
		})
	}
}

// documentedCommands returns the shell commands of a section in docs/guides/install.md.
func documentedCommands(t *testing.T, heading string) (commands string) {
	page, err := os.ReadFile("docs/guides/install.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), heading)
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range strings.Split(section, "```sh\n")[1:] {
		text, _, _ := strings.Cut(block, "```")
		commands += text
	}
	return commands
}
