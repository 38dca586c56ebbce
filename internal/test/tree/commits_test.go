package tree

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

var subjectForm = regexp.MustCompile(`^[\w./-]+(, [\w./-]+)*: \S.*[^.]$`)

func isSubject(s string) bool { return subjectForm.MatchString(s) && utf8.RuneCountInString(s) <= 72 }

func TestSubjectForm(t *testing.T) {
	for subject, want := range map[string]bool{
		"store: sync a repair before it counts": true,
		"queue, mirror/replica: wait":           true,
		"A line fits":                           false,
		"Fix the store: it hangs":               false,
		"store: ends with a full stop.":         false,
		"store: " + strings.Repeat("x", 66):     false,
	} {
		if isSubject(subject) != want {
			t.Errorf("%q: want %v", subject, want)
		}
	}
}

// A commit is new while it can still be amended: no remote has it. Without a remote only the last commit counts.
func TestSubjectsOfNewCommits(t *testing.T) {
	remotes, err := exec.Command("git", "remote").Output()
	if err != nil {
		t.Skip("needs git: this is no clone")
	}
	which := []string{"HEAD", "--not", "--remotes"}
	if len(remotes) == 0 {
		which = []string{"--no-walk", "HEAD"}
	}
	out, err := exec.Command("git", append([]string{"log", "--no-merges", "--format=%s"}, which...)...).Output()
	if err != nil {
		t.Fatal(err)
	}
	for subject := range strings.Lines(string(out)) {
		if subject := strings.TrimSpace(subject); !isSubject(subject) {
			t.Errorf("the subject %q is not 'place: what changes' in 72 characters", subject)
		}
	}
}
