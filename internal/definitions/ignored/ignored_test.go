package ignored

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
)

// The page has exactly the rows of the table, in its order.
func TestPageHasTheTable(t *testing.T) {
	want := "| where | keys | warning | no effect, because |\n|---|---|---|---|\n"
	for _, r := range table {
		warning := map[bool]string{warn: "yes"}[r.promises]
		keys := strings.Join(strings.Fields(r.keys), "`, `")
		want += fmt.Sprintf("| %s | `%s` | %s | %s |\n", r.place, keys, warning, r.why)
	}
	page, err := os.ReadFile("../../../docs/reference/differences.md")
	if err != nil || !strings.Contains(string(page), want+"\n") {
		t.Errorf("docs/reference/differences.md lacks this table (%v):\n%s", err, want)
	}
}

func TestWarnings(t *testing.T) {
	for _, tt := range []struct {
		place           Place
		typ, keys, want string
	}{
		{Queue, "", `{"x-max-in-memory-bytes": 1, "x-queue-mode": "lazy", "x-max-length": 1}`, "x-max-in-memory-bytes"},
		{Exchange, "direct", `{"x-cache-size": 1, "x-message-ttl": 1}`, "x-message-ttl x-cache-size"},
		{Exchange, "x-message-deduplication", `{"x-cache-size": 1, "x-cache-persistence": "memory"}`, ""},
		{Exchange, "x-message-deduplication", `{"x-cache-persistence": "disk"}`, "x-cache-persistence"},
		{Binding, "", `{"x-expires": 1, "x-match": "all-with-x"}`, ""},
		{Consumer, "", `{"x-consumer-timeout": "1000"}`, "x-consumer-timeout"},
		{Consumer, "", `{"x-consumer-timeout": 1000}`, ""},
		{Policy, "all", `{"ha-promote-on-shutdown": "when-synced", "max-age": "1h"}`, ""},
		{Policy, "all", `{"ha-promote-on-shutdown": "when-synced", "ha-promote-on-failure": "always"}`,
			"ha-promote-on-shutdown"},
		{Policy, "streams", `{"max-length-bytes": 1, "max-length": 1}`, "max-length"},
		{Link, "", `{"uri": ["amqps://a?verify=verify_peer", "amqp://b?cacertfile=ca"]}`, "cacertfile"},
		{Link, "", `{"src-uri": "amqps://a?depth=1", "dest-uri": "https://b?depth=1", "internal": true}`,
			"internal depth"},
		{Link, "", `[{"upstream": "a"}, {"upstream": "b", "ha-policy": "all"}]`, "ha-policy"},
	} {
		var value any
		if err := json.Unmarshal([]byte(tt.keys), &value); err != nil {
			t.Fatal(err)
		}
		warnings := LinkWarnings(value)
		if tt.place != Link {
			warnings = Warnings(Object{Place: tt.place, Lookup: In(value.(map[string]any)), Type: tt.typ})
		}
		var got []string
		for _, w := range warnings {
			got = append(got, w.Key)
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s of %s %s: warnings for %v, want %s", tt.place, tt.typ, tt.keys, got, tt.want)
		}
	}
}
