package conformance

import (
	"os"
	"testing"
)

// A check of golden files is skipped only if it has passed under make oracle, with the same files.
func TestSkipIfVerified(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("LONG_TESTS", "")
	for _, step := range []struct {
		name, file, text string
		record, fails    bool
		skipped          bool
	}{
		{name: "never verified", file: "a.txt", text: "1"},
		{name: "passed without make oracle"},
		{name: "fails under make oracle", record: true, fails: true},
		{name: "after the failure"},
		{name: "passes under make oracle", record: true},
		{name: "verified", skipped: true},
		{name: "make oracle again", record: true},
		{name: "changed", file: "a.txt", text: "2"},
		{name: "changed back", file: "a.txt", text: "1", skipped: true},
		{name: "one more file", file: "b.txt"},
	} {
		if step.file != "" {
			if err := os.WriteFile(step.file, []byte(step.text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		t.Setenv(recordVariable, map[bool]string{true: "1"}[step.record])
		check := &fakeTest{TB: t, failed: step.fails, cleanup: func() {}}
		SkipIfVerified(check, "sum", "*.txt")
		check.cleanup()
		if check.skipped != step.skipped {
			t.Errorf("%s: skipped is %v", step.name, check.skipped)
		}
	}
}

type fakeTest struct {
	testing.TB
	failed, skipped bool
	cleanup         func()
}

func (f *fakeTest) Cleanup(cleanup func()) { f.cleanup = cleanup }
func (f *fakeTest) Failed() bool           { return f.failed }
func (f *fakeTest) Skip(...any)            { f.skipped = true }
