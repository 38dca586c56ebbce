package main

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"go.yaml.in/yaml/v3"

	"github.com/warrenmq/warren/internal/test/long"
)

// TestImage builds the image once for all subtests, because the build takes longer than they do.
func TestImage(t *testing.T) {
	long.OnlyIn(t, "test-all")
	if testing.Short() {
		t.Skip("fetches Debian's packages")
	}
	for _, program := range []string{helper, "dpkg-deb"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("needs Debian or one of its derivatives, for %s", program)
		}
	}
	t.Chdir("../..")
	cache := filepath.Join(".cache", "image")
	if err := os.MkdirAll(cache, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := locked(cache); err != nil {
		t.Skipf("needs a network, to fetch Debian's packages: %v", err)
	}

	// The usual form builds for this machine only: another architecture means compiling everything again.
	// The long form also builds twice, to show that the result is reproducible.
	only, archs, builds := runtime.GOARCH, []string{runtime.GOARCH}, []string{"first"}
	if long.Enabled() {
		only, archs, builds = "", architectures, []string{"first", "second"}
	}
	// The build uses go run, as make image does: with the race detector, packing would take minutes.
	out := t.TempDir()
	var first []byte
	for _, name := range builds {
		build := exec.Command("go", "run", "-C", "tools", "./image", "-o", filepath.Join(out, name), "-arch", only,
			"-version", "v1.2.3", "-created", "1800000000")
		if err := run(build); err != nil {
			t.Fatal(err)
		}
		// index.json contains the checksums of the whole image, directly or through files whose checksums it contains.
		index, err := os.ReadFile(filepath.Join(out, name, "index.json"))
		if err != nil {
			t.Fatal(err)
		}
		if first == nil {
			first = index
		} else if !bytes.Equal(first, index) {
			t.Errorf("two builds of the same differ:\n%s\n%s", first, index)
		}
	}
	images := read(t, filepath.Join(out, "first"))
	if got := slices.Sorted(maps.Keys(images)); !slices.Equal(got, archs) {
		t.Fatalf("there are images for %v, want %v", got, archs)
	}

	box := newContainer(t, filepath.Join(out, "first"), images[runtime.GOARCH])
	t.Run("commands", func(t *testing.T) { testCommands(t, box) })
	t.Run("broker", func(t *testing.T) { testBroker(t, box) })
	t.Run("examples", func(t *testing.T) { testExamples(t, box) })
	t.Run("testcontainers", func(t *testing.T) { testTestcontainers(t, filepath.Join(out, "first"), box) })
}

// read returns the images of a layout by architecture.
func read(t *testing.T, path string) map[string]v1.Image {
	t.Helper()
	outer, err := layout.ImageIndexFromPath(path)
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := outer.IndexManifest()
	if err != nil {
		t.Fatal(err)
	}
	inner, err := outer.ImageIndex(manifest.Manifests[0].Digest)
	if err != nil {
		t.Fatal(err)
	}
	manifest, err = inner.IndexManifest()
	if err != nil {
		t.Fatal(err)
	}
	images := map[string]v1.Image{}
	for _, m := range manifest.Manifests {
		images[m.Platform.Architecture], err = inner.Image(m.Digest)
		if err != nil {
			t.Fatal(err)
		}
	}
	return images
}

// A container is the unpacked files of an image, and its configuration.
type container struct {
	root   string
	config v1.Config
}

// newContainer unpacks the image. It skips the test where no container can be started.
func newContainer(t *testing.T, layout string, img v1.Image) *container {
	t.Helper()
	try := exec.Command("unshare", "--mount", "--uts", "--pid", "--net", "--fork", "ip", "link", "set", "lo", "up")
	if out, err := try.CombinedOutput(); err != nil {
		t.Skipf("needs root and apt-get install iproute2: %v %s", err, out)
	}
	config, err := img.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := img.Manifest()
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	for _, l := range manifest.Layers {
		blob := filepath.Join(layout, "blobs", l.Digest.Algorithm, l.Digest.Hex)
		if err := run(exec.Command("tar", "-xzp", "--numeric-owner", "-C", root, "-f", blob)); err != nil {
			t.Fatal(err)
		}
	}
	return &container{root, config.Config}
}

// begin sets up the namespaces as a machine, and then executes the command on it.
const begin = `set -e
root=$1; shift
mount --make-rprivate /
mount --rbind /dev "$root/dev"
mount -t proc proc "$root/proc"
mount -t tmpfs -o mode=1777 volume "$root/var/lib/rabbitmq"
touch "$root/var/lib/rabbitmq/secret" # as is mounted from elsewhere, and nobody here can own
mount --bind "$root/var/lib/rabbitmq/secret" "$root/var/lib/rabbitmq/secret"
mount -o remount,bind,ro "$root/var/lib/rabbitmq/secret"
ip link set lo up
hostname broker
echo 127.0.0.1 localhost broker > "$root/etc/hosts"
exec chroot "$root" "$@"`

// run runs the entry point with a command, or the image's default, with additional variables and a new volume. It
// returns the output and the exit status.
func (c *container) run(t *testing.T, env []string, command ...string) (string, int) {
	t.Helper()
	if len(command) == 0 {
		command = c.config.Cmd
	}
	args := slices.Concat([]string{"--mount", "--uts", "--ipc", "--pid", "--net", "--fork", "--kill-child",
		"bash", "-c", begin, "begin", c.root}, c.config.Entrypoint, command)
	cmd := exec.CommandContext(t.Context(), "unshare", args...)
	cmd.Env = slices.Concat(c.config.Env, env)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func testCommands(t *testing.T, box *container) {
	for _, test := range []struct {
		name, env, script, want string
		status                  int
	}{
		{"users", "", "id -u; id -u rabbitmq; id -g rabbitmq; su rabbitmq -c 'id -u'", "0\n999\n999\n999\n", 0},
		{"folders", "", "stat -c '%a %u %g' /etc/rabbitmq /etc/rabbitmq/conf.d /var/log/rabbitmq",
			"1777 999 999\n1777 999 999\n1777 999 999\n", 0},
		{"tools", "",
			"set -e; for p in bash sh ps env sed awk find apt-get setpriv rabbitmqadmin; " +
				"do command -v $p >/dev/null; done", "", 0},
		{"packages are installed", "",
			"dpkg --audit && apt-get check -qq && dpkg --verify | grep -v /usr/share/", "", 1},
		{"certificates", "",
			"openssl verify -CAfile /etc/ssl/certs/ca-certificates.crt " +
				"/usr/share/ca-certificates/mozilla/ISRG_Root_X1.crt",
			"/usr/share/ca-certificates/mozilla/ISRG_Root_X1.crt: OK\n", 0},
		{"time zone", "TZ=Asia/Tokyo", "date +%Z", "JST\n", 0},
		{"retired variable", "RABBITMQ_DEFAULT_PASS_FILE=/run/secrets/pass", "true",
			"error: RABBITMQ_DEFAULT_PASS_FILE is set but deprecated\n", 1},
		{"retired variable without a value", "RABBITMQ_SSL_CERTFILE=", "true", "", 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, status := box.run(t, []string{test.env}, "bash", "-c", test.script)
			if got != test.want || status != test.status {
				t.Errorf("it says %q and ends with %d, want %q and %d", got, status, test.want, test.status)
			}
		})
	}
}

// serve returns a script such as users have for RabbitMQ's image: it starts the server in the background, runs commands
// when it is ready, and ends it.
func serve(commands string) string {
	return `set -e
trap '[ $? = 0 ] || cat /var/log/rabbitmq/log' EXIT
docker-entrypoint.sh rabbitmq-server >/var/log/rabbitmq/log 2>&1 &
server=$!
rabbitmqctl -q wait --pid $server --timeout 120
` + commands + `
kill $server
wait $server`
}

func testBroker(t *testing.T, box *container) {
	health := strings.Join(box.config.Healthcheck.Test[1:], " ")
	script := health + " >/dev/null; ps -o user= -p $server; rabbitmqctl -q authenticate_user guest guest >/dev/null"
	got, status := box.run(t, nil, "bash", "-c", serve(script))
	if got != "rabbitmq\n" || status != 0 {
		t.Errorf("it ends with %d: %s", status, got)
	}
}

// testExamples starts the examples of docs/guides/container.md, and checks the users that they configure.
func testExamples(t *testing.T, box *container) {
	page, err := os.ReadFile("docs/guides/container.md")
	if err != nil {
		t.Fatal(err)
	}
	type example struct {
		Services map[string]struct {
			Image       string
			Environment map[string]string
		}
	}
	started := 0
	start := func(env map[string]string) {
		started++
		var list []string
		for name, value := range env {
			list = append(list, name+"="+value)
		}
		check := strings.Join(box.config.Healthcheck.Test[1:], " ")
		if user := env["RABBITMQ_DEFAULT_USER"]; user != "" {
			check += "\nrabbitmqctl -q authenticate_user " + user + " " + env["RABBITMQ_DEFAULT_PASS"]
		}
		if got, status := box.run(t, list, "bash", "-c", serve(check)); status != 0 {
			t.Errorf("with %v it ends with %d: %s", env, status, got)
		}
	}
	for _, block := range strings.Split(string(page), "```yaml\n")[1:] {
		text, _, _ := strings.Cut(block, "```")
		var e example
		if err := yaml.Unmarshal([]byte(text), &e); err != nil {
			t.Errorf("%v in\n%s", err, text)
		}
		for _, s := range e.Services {
			if strings.HasPrefix(s.Image, "warren") {
				start(s.Environment)
			}
		}
	}
	if started == 0 {
		t.Error("the page has no example for compose")
	}
}
