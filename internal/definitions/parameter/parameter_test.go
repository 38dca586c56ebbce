package parameter

import (
	"os"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// TestCheck compares Check with the responses of RabbitMQ 3.13.7 to all kinds of parameters.
func TestCheck(t *testing.T) {
	data, err := os.ReadFile("testdata/rabbitmq-3.13.7.txt")
	if err != nil {
		t.Fatal(err)
	}
	for entry := range strings.SplitSeq(strings.TrimSpace(string(data)), "\n\n") {
		question, want, _ := strings.Cut(entry, "\n")
		component, body, _ := strings.Cut(question, " ")
		v, err := term.Parse([]byte(body))
		if err != nil {
			t.Fatal(err)
		}
		got := "ok"
		if err := Check(component, "p", v); err != nil {
			got = strings.TrimSuffix(strings.TrimPrefix(err.Error(), "Validation failed\n\n"), "\n")
		}
		if strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(want, " ", "") { // RabbitMQ breaks long lines
			t.Errorf("%s\n got %s\nwant %s", question, got, want)
		}
	}
}

func TestFractionalLimit(t *testing.T) {
	for name, want := range map[string]string{
		MaxPublishRate: "be a whole number", MaxBytes: "be a whole number", MaxQueues: "be a number",
	} {
		if err := CheckVHostLimits(map[string]any{name: 1.5}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestOlderUpstream checks that ha-policy is accepted: RabbitMQ 3.13 no longer supports it, but files of older versions
// have it.
func TestOlderUpstream(t *testing.T) {
	for value, ok := range map[any]bool{"all": true, int64(1): false} {
		err := Check("federation-upstream", "p", map[string]any{"uri": "amqp://", "ha-policy": value})
		if (err == nil) != ok {
			t.Errorf("%v: %v", value, err)
		}
	}
}

// TestShovelHTTP checks shovels to a URL, which RabbitMQ does not have.
func TestShovelHTTP(t *testing.T) {
	for members, want := range map[string]string{
		`"dest-uri": "https://ann:secret@example.com/in"`:            "",
		`"dest-uri": "http:///in"`:                                   "dest-uri is not a valid URL",
		`"dest-uri": "http://example.com", "dest-queue": "q"`:        "Unrecognised terms",
		`"dest-uri": "http://example.com", "ack-mode": "no-ack"`:     "Cannot specify another 'ack-mode'",
		`"dest-uri": ["http://a.example.com", "http://example.com"]`: "unexpected_uri_scheme",
		`"dest-uri": "ftp://example.com"`:                            "unexpected_uri_scheme",
		`"dest-uri": "amqp://", "dest-timeout": 3`:                   "Unrecognised terms",
	} {
		v, err := term.Parse([]byte(`{"src-uri": "amqp://", "src-queue": "q", ` + members + `}`))
		if err != nil {
			t.Fatal(err)
		}
		err = Check("shovel", "s", v)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", members, err, want)
		}
	}
}

// TestPasswordsAreMasked checks that an error about a URI does not show its password.
func TestPasswordsAreMasked(t *testing.T) {
	for _, uri := range []string{
		"amqp://u:hidden@h:x", "amqp://u:hid/den@h", "amqp://u:%hidden@h",
		"http://u:hidden@h", "u:hidden@h", "amqp://u:hidden@h/a/b",
	} {
		err := Check("federation-upstream", "p", map[string]any{"uri": uri})
		if err == nil || strings.Contains(err.Error(), "hid") || strings.Contains(err.Error(), "den") {
			t.Errorf("%s: %v", uri, err)
		}
	}
}

// TestSelectors checks the selectors of links, which RabbitMQ does not have.
func TestSelectors(t *testing.T) {
	const (
		shovel = `shovel {"src-uri": "amqp://", "src-queue": "q", "dest-uri": "amqp://", `
		place  = `is invalid: column 7, at "ADN b"`
	)
	for question, want := range map[string]string{
		shovel + `"src-selector": "a = 1", "src-delete-after": 3}`:                           "",
		shovel + `"src-selector": "", "src-delete-after": "queue-length"}`:                   "",
		shovel + `"src-selector": "a = 1 ADN b"}`:                                            "src-selector " + place,
		shovel + `"src-selector": 1}`:                                                        "should be binary",
		shovel + `"src-consumer-args": {"x-selector": "a = 1 ADN b"}}`:                       "x-selector " + place,
		shovel + `"src-consumer-args": {"x-selector": "a"}, "src-selector": "b"}`:            "Cannot specify",
		shovel + `"src-consumer-args": {"x-selector": "a"}, "delete-after": "queue-length"}`: "Cannot specify",
		shovel + `"src-selector": "a", "src-delete-after": "queue-length"}`:                  "Cannot specify",
		`federation-upstream {"uri": "amqp://", "selector": "a = 1"}`:                        "",
		`federation-upstream {"uri": "amqp://", "selector": "a = 1 ADN b"}`:                  "selector " + place,
		`federation-upstream-set [{"upstream": "u", "selector": "a = 1 ADN b"}]`:             "selector " + place,
	} {
		component, body, _ := strings.Cut(question, " ")
		v, err := term.Parse([]byte(body))
		if err != nil {
			t.Fatal(err)
		}
		err = Check(component, "p", v)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", question, err, want)
		}
	}
}
