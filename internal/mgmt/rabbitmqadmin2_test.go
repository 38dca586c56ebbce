package mgmt_test

import (
	"crypto/sha512"
	"encoding/base64"
	"encoding/json"
	"flag"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

var admin2 = flag.String("rabbitmqadmin", "", "the rabbitmqadmin 2 that TestRabbitMQAdmin2 runs")

// TestRabbitMQAdmin2 runs rabbitmqadmin 2, which RabbitMQ offers for all its versions. `make rabbitmqadmin` builds it,
// which takes minutes, and runs this test.
func TestRabbitMQAdmin2(t *testing.T) {
	if *admin2 == "" {
		t.Skip("make rabbitmqadmin runs this")
	}
	script, err := os.ReadFile("../../testdata/management/rabbitmqadmin.txt")
	if err != nil {
		t.Fatal(err)
	}
	h := start(t, nil)
	at, err := url.Parse(h.url)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var overview struct{ Node string }
	if err := json.Unmarshal([]byte(h.must(200, "GET", "/api/overview", "").body), &overview); err != nil {
		t.Fatal(err)
	}
	port := strings.TrimPrefix(h.node.Addrs()[0].String(), "127.0.0.1:")
	names := strings.NewReplacer("NODE", overview.Node, "AMQP", port, "DIR", dir, "''", "")
	for line := range strings.Lines(string(script)) {
		line = strings.TrimLeft(strings.TrimSpace(line), "~")
		if line == "consume" {
			consume(t, h, "jobs")
			continue
		}
		outcome, command, _ := strings.Cut(line, " ")
		if outcome != "ok" && outcome != "no" {
			continue
		}
		command, want, _ := strings.Cut(command, " => ")
		args := []string{"--host", at.Hostname(), "--port", at.Port(), "--username", "guest", "--password", "guest",
			"--non-interactive"}
		for arg := range strings.SplitSeq(command, " ") {
			args = append(args, names.Replace(arg))
		}
		cmd := exec.CommandContext(t.Context(), *admin2, args...)
		cmd.Env = append(os.Environ(), "HOME="+dir)
		out, err := cmd.CombinedOutput()
		if (err == nil) != (outcome == "ok") || !strings.Contains(string(out), names.Replace(want)) {
			t.Errorf("%s: %v, want %s and %q in\n%s", command, err, outcome, want, out)
		}
	}
}

// consume attaches a consumer to a queue until the node ends.
func consume(t *testing.T, h *host, queue string) {
	t.Helper()
	conn, err := amqp.Dial(h.amqp)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ch.Consume(queue, "", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
}

// TestOperatorPolicyIsParameter checks that operator policies are also listed as parameters, which rabbitmqadmin relies
// on.
func TestOperatorPolicyIsParameter(t *testing.T) { bubble.Run(t, testOperatorPolicyIsParameter) }

func testOperatorPolicyIsParameter(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/operator-policies/%2F/o", `{"pattern":"x","definition":{"max-length":1}}`)
	for _, path := range []string{"", "/operator_policy", "/operator_policy/%2F", "/operator_policy/%2F/o"} {
		a := h.must(200, "GET", "/api/parameters"+path, "")
		if !strings.Contains(a.body, `"component":"operator_policy","name":"o"`) {
			t.Errorf("/api/parameters%s answers %s", path, a.body)
		}
	}
}

// TestRequestsOfRabbitMQAdmin2 makes the requests of rabbitmqadmin 2 that the script of RabbitMQ 3.13 does not make.
func TestRequestsOfRabbitMQAdmin2(t *testing.T) { bubble.Run(t, testRequestsOfRabbitMQAdmin2) }

func testRequestsOfRabbitMQAdmin2(t *testing.T) {
	h := start(t, nil)
	a := h.must(200, "POST", "/api/exchanges/%2F//publish",
		`{"payload":"hello","payload_encoding":"string","properties":{},"routing_key":"nowhere"}`)
	if a.body != `{"routed":false}` {
		t.Errorf("the default exchange answers %s", a.body)
	}
	h.must(200, "GET", "/api/exchanges/%2F//bindings/source", "")
	sum := sha512.Sum512([]byte("saltlong")) // the request does not name the algorithm
	hash := base64.StdEncoding.EncodeToString(append([]byte("salt"), sum[:]...))
	h.must(201, "PUT", "/api/users/long", `{"tags":"management","password_hash":"`+hash+`"}`)
	if a := h.as("long", "GET", "/api/whoami", ""); a.status != 200 {
		t.Errorf("a user whose password is hashed by SHA-512 is refused: %s", a.body)
	}
}
