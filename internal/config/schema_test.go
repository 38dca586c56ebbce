package config

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/conformance"
	"github.com/warrenmq/warren/internal/test/long"
)

// refused matches the values that RabbitMQ's schema accepts and Warren does not.
var refused = regexp.MustCompile(strings.Join([]string{
	`listeners\.(tcp|ssl)\.1\t|\.(port|listener)\t`,     // RabbitMQ ends if it cannot listen there
	`^mqtt\.subscription_ttl\t`,                         // RabbitMQ ends if it is set
	`\.ip\t`,                                            // an incomplete address
	`\.rotation\.date\t|^definitions\.import_backend\t`, // RabbitMQ ends when it reads them
	// would permit more than was configured
	`\.crl_check\t|^prometheus\.authentication|^auth_backends\.1|^credential_validator\.val`,
	// RabbitMQ starts, but nobody can log in
	`^auth_cache\.cached_backend|^auth_http\.\w+_path|_(endpoint|uri|url)\t|\.issuer\t`,
	`bytes\t\d\.5$|frame_max\t\d\.5$`,             // half an octet
	`^mirroring_sync_max_throughput\t(\D|\d\.5$)`, // no size: RabbitMQ takes any text
}, "|"))

// TestTakesWhatRabbitMQTakes checks that Warren accepts the values with which RabbitMQ 3.13.7 starts, except for
// refused ones.
func TestTakesWhatRabbitMQTakes(t *testing.T) {
	long.OnlyIn(t, "test-all")
	if testing.Short() {
		t.Skip("runs Erlang")
	}
	home, err := filepath.Abs("../../.cache/rabbitmq-" + conformance.Version)
	if err != nil {
		t.Fatal(err)
	}
	// the pattern is well-formed
	schemas, _ := filepath.Glob(filepath.Join(home, "lib/rabbitmq/plugins/*/priv/schema/*.schema"))
	if schemas == nil {
		t.Skip(conformance.ErrAbsent)
	}
	cmd := exec.Command(filepath.Join(home, "bin/escript"), append([]string{"testdata/schema.escript"}, schemas...)...)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(home, "bin")+":"+os.Getenv("PATH"),
		"ERL_LIBS="+filepath.Join(home, "lib/rabbitmq/plugins"))
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	l, known := newLoader(), 0
	for line := range strings.Lines(string(out)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if s, _ := l.find(key); s == nil {
			continue
		}
		known++
		l.faults = nil
		l.assign(Assignment{Where: "f", Key: key, Value: value})
		if l.faults != nil && !refused.MatchString(strings.TrimSpace(line)) {
			t.Error(l.faults[0])
		}
	}
	if known < 500 {
		t.Errorf("only %d values were tried", known)
	}
}
