package parameter

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/definitions/term"
)

func TestMasked(t *testing.T) {
	for uri, want := range map[string]string{
		"amqp://":                               "amqp://",
		"amqp://ann@h:1/v":                      "amqp://ann@h:1/v",
		"amqp://ann:s3cret@/v":                  "amqp://ann:********@/v",
		"amqp://ann:s3/c@r#et@h":                "amqp://ann:********@h",
		"amqps://h?password=s3cret&heartbeat=1": "amqps://h?password=********&heartbeat=1",
		"amqps://h?pass%77%6Frd=s3cret":         "amqps://h?pass%77%6Frd=********",
		"https://h:1/":                          "https://h:1/",
		"https://ann:s3cret@h":                  "https://ann:********@h",
		"https://s3cret@h":                      "https://********@h",
		"https://h/a@s3cret":                    "https://h/********",
		"http://h?key=s3cret":                   "http://h/********",
		"http://ann:s3%cret@h":                  "http://********",
		"a queue: with@sign":                    "a queue: with@sign",
	} {
		if got := Masked(uri); got != want {
			t.Errorf("Masked(%q) = %q, want %q", uri, got, want)
		}
		if back, err := Unmasked(want, uri); back != uri {
			t.Errorf("Unmasked(%q) = %q, %v", want, back, err)
		}
	}
}

func TestMaskAmbiguous(t *testing.T) {
	for uri, want := range map[string]string{
		"amqp://u:s3@cret@h:1/v":            "",
		"amqp://h/a@b":                      "",
		"amqps://u:p@h?password=s3@cret":    "",
		"amqp://u:12/s3cret@h":              "amqp://********@h",
		"amqp://u:12#s3cret@h/v":            "amqp://********@h/v",
		"amqps://u:s@3/cret@h?password=s@t": "amqps://********@h",
	} {
		if got := MaskAmbiguous(uri); got != want {
			t.Errorf("MaskAmbiguous(%q) = %q, want %q", uri, got, want)
		}
	}
}

func TestUnmasked(t *testing.T) {
	stored := parsed(t, `{"a": ["amqp://u:1@h", "amqp://u:2@h", "amqp://u:3@i"], "b": "amqp://u:4@j"}`)
	for value, want := range map[string]string{
		`{"a":["amqp://u:********@h","amqp://u:********@h"]}`: `{"a":["amqp://u:1@h","amqp://u:2@h"]}`,
		`{"a":["amqp://u:********@i","amqp://u:5@h"]}`:        `{"a":["amqp://u:3@i","amqp://u:5@h"]}`,
		`{"b":["amqp://u:********@j"]}`:                       `{"b":["amqp://u:4@j"]}`,
		`{"a":"amqp://u:********@j"}`:                         "null", // the secret of another member
		`{"b":"amqp://u:********@elsewhere"}`:                 "null",
		`{"b":"amqp://u:********@j?verify=verify_none"}`:      "null",
	} {
		if got, err := Unmasked(parsed(t, value), stored); term.JSON(got) != want || (got == nil) != (err != nil) {
			t.Errorf("Unmasked(%s) = %s, %v; want %s", value, term.JSON(got), err, want)
		}
	}
}

// The refusals of an import are logged.
func TestErrorsHaveNoSecrets(t *testing.T) {
	for _, value := range []string{
		`"amqp://u:s3cret@h"`, `{"url": "amqp://u:s3cret@h"}`, `{"uri": [["amqp://u:s3cret@h"]]}`,
		`{"uri": "https://h/s3cret"}`, `{"uri": "amqp://u:s3cret@h/a/b"}`, `{"uri": "amqp://u:1/a/s3cret@h"}`,
	} {
		err := Check("federation-upstream", "u", parsed(t, value))
		if err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v", value, err)
		}
	}
}

func parsed(t *testing.T, text string) any {
	t.Helper()
	v, err := term.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return v
}
