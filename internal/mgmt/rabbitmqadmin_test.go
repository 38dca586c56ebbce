package mgmt_test

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/conformance"
)

// findAdmin returns the path of RabbitMQ's rabbitmqadmin.
func findAdmin(t *testing.T) string {
	t.Helper()
	found, err := filepath.Glob("../../.cache/rabbitmq-" + conformance.Version +
		"/lib/rabbitmq/plugins/rabbitmq_management-*/priv/www/cli/rabbitmqadmin")
	if err != nil {
		t.Fatal(err)
	}
	if len(found) == 0 {
		t.Skip(conformance.ErrAbsent)
	}
	if testing.Short() {
		t.Skip("runs Python")
	}
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("needs Python 3: apt-get install python3")
	}
	return found[0]
}

// TestRabbitMQAdmin runs RabbitMQ's own rabbitmqadmin, a Python script.
func TestRabbitMQAdmin(t *testing.T) {
	t.Parallel()
	script := findAdmin(t)
	h := start(t, nil)
	at, err := url.Parse(h.url)
	if err != nil {
		t.Fatal(err)
	}
	saved := filepath.Join(t.TempDir(), "definitions.json")
	for _, tt := range []struct {
		args string // separated by spaces
		want string // part of the output; with a ! in front, the command must fail
	}{
		{"show overview", "rabbitmq_version"},
		{"declare vhost name=a/b", "vhost declared"},
		{"declare permission vhost=a/b user=guest configure=.* write=.* read=.*", "permission declared"},
		{"-V a/b declare queue name=q durable=true arguments={\"x-max-length\":100}", "queue declared"},
		{"-V a/b declare queue name=q durable=true arguments={\"x-max-length\":5}", "!inequivalent arg 'x-max-length'"},
		{"-V a/b declare exchange name=x type=topic", "exchange declared"},
		{"-V a/b declare binding source=x destination=q routing_key=k.#", "binding declared"},
		{"-V a/b publish exchange=x routing_key=k.1 payload=hello", "Message published"},
		{"-V a/b publish exchange=x routing_key=z payload=hello", "NOT routed"},
		{"-V a/b get queue=q ackmode=ack_requeue_true", "hello"},
		{"-V a/b -f raw_json list queues name arguments", `"x-max-length":100`},
		{"-V a/b declare policy name=p pattern=^q definition={\"max-length\":50}", "policy declared"},
		{"declare user name=u password=p tags=monitoring", "user declared"},
		{"-u u -p p list nodes name", "@"},
		{"-u u -p p declare user name=v password=p tags=", "!Access refused"},
		{"-u u -p wrong list queues", "!Access refused"},
		{"export " + saved, "Exported definitions"},
		{"-V a/b purge queue name=q", "queue purged"},
		{"-V a/b delete binding source=x destination=q destination_type=queue properties_key=k.%23", "binding deleted"},
		{"-V a/b delete queue name=q", "queue deleted"},
		{"import " + saved, "Uploaded definitions"},
		{"-V a/b list queues name", "q"},
		{"delete vhost name=a/b", "vhost deleted"},
		{"delete vhost name=a/b", "!Not found"},
	} {
		args := append([]string{script, "-H", at.Hostname(), "-P", at.Port()}, strings.Fields(tt.args)...)
		cmd := exec.CommandContext(t.Context(), "python3", args...)
		cmd.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "HOME="+t.TempDir())
		out, err := cmd.CombinedOutput()
		want, fails := strings.CutPrefix(tt.want, "!")
		if (err != nil) != fails || !strings.Contains(string(out), want) {
			t.Errorf("rabbitmqadmin %s: %v\n%s\nwant %q", tt.args, err, out, tt.want)
		}
	}
}
