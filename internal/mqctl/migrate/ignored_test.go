package migrate

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestIgnoredKeysAreReported(t *testing.T) {
	var old object
	err := json.Unmarshal([]byte(`{
		"parameters": [
			{"vhost": "v", "component": "operator_policy", "name": "o",
				"value": {"definition": {"max-in-memory-bytes": 1}}},
			{"vhost": "v", "component": "shovel", "name": "s", "value": {"src-uri": "amqp://a?verify=verify_peer"}}],
		"policies": [{"vhost": "v", "name": "p", "apply-to": "streams", "definition": {"max-length": 1}}],
		"queues": [
			{"vhost": "v", "name": "a", "arguments": {"x-max-in-memory-length": 0, "x-queue-mode": "lazy"}},
			{"vhost": "v", "name": "b", "arguments": {"x-max-in-memory-length": 0}},
			{"vhost": "other", "name": "c", "arguments": {"x-ha-policy": "all"}}]}`), &old)
	if err != nil {
		t.Fatal(err)
	}
	var said []string
	m := Migration{VHost: "v"}
	m.Say = func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) }
	m.sayIgnored(old)
	want := []string{
		"parameter 'o' of component 'operator_policy' in vhost 'v': warning: policy key max-in-memory-bytes has no ",
		"parameter 's' of component 'shovel' in vhost 'v': warning: option of a link's URI verify has no effect",
		"policy 'p' in vhost 'v': warning: policy key max-length has no effect",
		"queue 'a' in vhost 'v', and 1 more: warning: queue argument x-max-in-memory-length has no effect",
	}
	if !slices.EqualFunc(said, want, strings.HasPrefix) {
		t.Errorf("said\n%s\nwant\n%s", strings.Join(said, "\n"), strings.Join(want, "\n"))
	}
}
