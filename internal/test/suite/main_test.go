package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// replay returns a command that prints events of the package p. Each event has a test, an action and an output.
func replay(t *testing.T, events ...[3]string) string {
	var text []byte
	for _, e := range events {
		line, err := json.Marshal(event{testID: testID{module + "p", e[0]}, Action: e[1], Output: e[2], Elapsed: 2})
		if err != nil {
			t.Fatal(err)
		}
		text = append(append(text, line...), '\n')
	}
	file := filepath.Join(t.TempDir(), "events")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return "cat '" + file + "'"
}

// TestReport checks that failures and results are printed, and that the list has only the tests that no run has passed.
func TestReport(t *testing.T) {
	first := replay(t,
		[3]string{"TestTool", "output", "    a_test.go:1: needs a tool\n"}, [3]string{"TestTool", "skip"},
		[3]string{"TestLong", "output", "    a_test.go:2: unseen log\n"}, [3]string{"TestLong", "pass"},
		[3]string{"", "output", "ok  \tp\t2s\n"}, [3]string{"", "pass"})
	second := replay(t,
		[3]string{"TestTool", "output", "    a_test.go:3: unseen reason\n"}, [3]string{"TestTool", "skip"},
		[3]string{"TestLong", "output", "    a_test.go:4: unseen reason\n"}, [3]string{"TestLong", "skip"},
		[3]string{"TestWrong", "output", "    a_test.go:5: got 1\n"}, [3]string{"TestWrong", "fail"},
		[3]string{"TestStuck", "output", "panic: test timed out\n"},
		[3]string{"TestBeside", "output", "panic: of another test\n"}, [3]string{"TestBeside", "pass"},
		[3]string{"", "output", "FAIL\tp\t2s\n"}, [3]string{"", "fail"})
	var out strings.Builder
	folder := t.TempDir()
	err := runAll(&out, folder, 2, []string{"one: " + first, "two: " + second + "; exit 1"})
	if err == nil || !strings.HasPrefix(err.Error(), "two: exit status 1") {
		t.Errorf("the run ends with %v", err)
	}
	for _, want := range []string{
		"ok  \tp\t2s\t[one]\n", "FAIL\tp\t2s\t[two]\n", "got 1\n", "panic: test timed out\n",
		"2 passed, 1 failed, 1 skipped\n", "lacks something:\n  needs a tool\n      p TestTool\n", "  p TestWrong\n",
		"panic: of another test\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "unseen") {
		t.Errorf("the report has too much:\n%s", &out)
	}
	text, err := os.ReadFile(filepath.Join(folder, "durations.txt"))
	if err != nil || !strings.Contains(string(text), "2.00 s  one         p TestLong\n") {
		t.Errorf("the durations are %s, %v", text, err)
	}
}
