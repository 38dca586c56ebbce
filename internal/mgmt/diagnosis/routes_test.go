package diagnosis_test

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
	"github.com/warrenmq/warren/internal/test/bubble"
)

// Each user sees only what other calls of the API would show to that user. A + marks a finding with details.
func TestWhoSeesWhat(t *testing.T) { bubble.Run(t, testWhoSeesWhat) }

func testWhoSeesWhat(t *testing.T) {
	s := start(t, "connection_max", "3")
	s.queue("orders", object{"x-message-group": "customer"})
	s.publish("", "orders", 2, amqp.Publishing{Headers: amqp.Table{"customer": "c42"}})
	s.consume("orders", 10, nil)
	s.channel()
	s.put("/parameters/federation-upstream/%2F/hq", object{"value": object{"uri": "amqp://127.0.0.1:1"}})
	s.put("/policies/%2F/federate", object{"pattern": "^amq.topic$", "definition": object{"federation-upstream": "hq"}})
	s.put("/warren/disk-free-limit", object{"absolute": "1000000GB"})
	for _, check := range []string{"held_key", "stuck_consumer", "link_down", "disk_alarm", "connection_limit"} {
		s.finds(check, nil)
	}
	for i, tt := range []struct{ tag, read, path, want string }{
		{"administrator", ".*", "", "disk_alarm+ connection_limit+ link_down stuck_consumer held_key+"},
		{"administrator", ".*", "/%2F", "disk_alarm+ link_down stuck_consumer held_key+"},
		{"administrator", ".*", "/%2F/orders", "disk_alarm+ stuck_consumer held_key+"},
		{"administrator", ".*", "/%2F/other", "disk_alarm+"},
		{"administrator", ".*", "/nowhere", "404"},
		{"administrator", ".*", "?limit=0", "400"},
		{"monitoring", "", "", "disk_alarm+ connection_limit+ stuck_consumer held_key"},
		{"management", ".*", "", "disk_alarm stuck_consumer held_key+"},
		{"management", "^other$", "", "disk_alarm stuck_consumer held_key"},
		{"management", "", "", "disk_alarm"},
		{"management", "", "/%2F", "401"},
		{"", ".*", "", "401"},
	} {
		user := fmt.Sprint("user", i)
		s.put("/users/"+user, object{"password": user, "tags": tt.tag})
		if tt.read != "" {
			s.put("/permissions/%2F/"+user, object{"configure": "", "write": "", "read": tt.read})
		}
		api, err := s.login(user)
		s.must(err)
		var d diagnosis.Diagnosis
		var got []string
		if err := api.Get(t.Context(), "/doctor"+tt.path, &d); client.Refused(err) >= http.StatusBadRequest {
			got = append(got, fmt.Sprint(client.Refused(err)))
		}
		for _, f := range d.Findings {
			got = append(got, f.Check+strings.Repeat("+", min(len(f.Details), 1)))
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}

func TestManyFindings(t *testing.T) { bubble.Run(t, testManyFindings) }

func testManyFindings(t *testing.T) {
	s := start(t)
	ch := s.channel()
	for i := range 120 {
		q, err := ch.QueueDeclare(fmt.Sprint("queue-", i), false, false, false, false, nil)
		s.must(err)
		s.must(ch.Publish("", q.Name, false, false, amqp.Publishing{}))
	}
	s.awaitMetric(`warren_doctor_findings{check="no_consumers",severity="warning"} 20`) // beyond those with labels
	if n := strings.Count(s.metrics(), `{check="no_consumers",severity="warning",vhost="/",queue=`); n != 100 {
		t.Errorf("%d series name a queue", n)
	}
	if d := s.diagnose(); len(d.Findings) != 10 || d.Omitted["no_consumers"] != 110 {
		t.Errorf("%d findings, and omitted: %v", len(d.Findings), d.Omitted)
	}
}

// TestEveryCheckIsComplete checks that each check is documented, has an alert and a Chinese title, and is caused by a
// test.
func TestEveryCheckIsComplete(t *testing.T) {
	read := func(names ...string) (text string) {
		for _, name := range names {
			b, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			text += string(b)
		}
		return text
	}
	page, alerts := read("../../../docs/reference/doctor.md"), read("../../../examples/monitoring/alerts.yml")
	tests := read("queues_test.go", "quotas_test.go", "node_test.go", "clients_test.go", "../backups_test.go",
		"../../node/clocks_test.go", "../../node/slow_test.go", "../../test/upgrade/protocols_test.go")
	titles := read("../ui/web/text.js")
	for _, c := range diagnosis.Checks {
		has := []bool{
			strings.Contains(page, "| `"+c.Name+"` | "+string(c.Severity)+" |"),
			strings.Contains(alerts, `check="`+c.Name+`"`) || strings.Contains(alerts, "check: "+c.Name+"}"),
			strings.Contains(titles, "'"+c.Title+"': "),
			strings.Contains(tests, `"`+c.Name+`"`),
		}
		if slices.Contains(has, false) {
			t.Errorf("%s: page, alert, title, test: %v", c.Name, has)
		}
	}
}
