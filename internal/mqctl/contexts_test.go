package mqctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestContexts(t *testing.T) {
	file := filepath.Join(t.TempDir(), "contexts.json")
	variables := strings.NewReplacer("$A", "http://"+startNode(t).ManagementAddr().String())
	for _, step := range [][3]string{
		{"mqctl", "context add a", "give either --url or --data"},
		{"mqctl", "context add a --url $A --username guest --password guest", ""},
		{"mqctl", "context add wrong --url $A --username guest --password old", ""},
		{"mqctl", "--context a queue create orders", ""},
		{"mqctl", "--context b queue list", "there is no context 'b'"},
		{"mqctl", "--context a --url $A queue list", "a context excludes --url"},
		{"mqctl", "context use wrong", ""},
		{"mqctl", "queue list", "guest"},
		{"mqctl", "context use a", ""},
		{"mqctl", "queue list name", "orders"},
		{"mqctl", "top", "OK: no problems"},
		{"mqctl", "queue describe orders", "0 ready"},
		{"rabbitmqctl", "list_queues", "unable to perform an operation"}, // a script stays with its own machine
		{"mqctl", "context delete a", ""},
		{"mqctl", "context list", "wrong\tfalse"},
	} {
		args := append(strings.Fields(variables.Replace(step[1])), "-s")
		out, errs, _ := mqctl(t, step[0], map[string]string{"MQCTL_CONTEXTS": file}, "", args...)
		if got := out + errs; !strings.Contains(got, step[2]) || step[2] == "" && got != "" {
			t.Errorf("%s: %q, want %q", step[1], got, step[2])
		}
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file has passwords: %v, %v", info, err)
	}
}
