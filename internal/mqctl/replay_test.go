package mqctl

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"
)

// storedAt matches a result of stored.
var storedAt = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}`)

func TestBounds(t *testing.T) {
	now := time.Date(2027, 1, 1, 0, 30, 0, 0, time.FixedZone("", 3600))
	for _, tt := range []struct{ from, until, want string }{
		{"", "", " "},
		{"1500", "-10", "1500 -10"},
		{"20m", "nonsense", "20m nonsense"},
		{"2026-12-25 14:00", "2026-12-25T14:20:30.5", "2026-12-25T14:00:00+01:00 2026-12-25T14:20:30.5+01:00"},
		{"yesterday", "today", "2026-12-31T00:00:00+01:00 2027-01-01T00:00:00+01:00"},
		{"yesterday 14:00", "14:20", "2026-12-31T14:00:00+01:00 2026-12-31T14:20:00+01:00"},
		{"2026-12-25T14:00:00Z", "14:20", "2026-12-25T14:00:00Z 2026-12-25T14:20:00Z"},
		{"0:05", "0:10:30", "2027-01-01T00:05:00+01:00 2027-01-01T00:10:30+01:00"},
		{"7", "0:10", "7 2027-01-01T00:10:00+01:00"},
		{"2026-02-30", "25:00", "2026-02-30 25:00"},
	} {
		if from, until := bounds(tt.from, tt.until, now); from+" "+until != tt.want {
			t.Errorf("bounds(%q, %q) = %s %s, want %s", tt.from, tt.until, from, until, tt.want)
		}
	}
}

// TestReplayEndsEarly checks the result when the second of many requests is disturbed. Each copies ten offsets.
func TestReplayEndsEarly(t *testing.T) {
	for _, tt := range []struct {
		name    string
		disturb func(w http.ResponseWriter, interrupt func()) (answered bool)
		want    string
	}{
		{"interrupt", func(_ http.ResponseWriter, interrupt func()) bool { interrupt(); return false },
			"Copied 20 messages, 0 bytes|To continue: --from 20 --until 99 --limit 30"},
		{"refusal", func(w http.ResponseWriter, _ func()) bool { w.WriteHeader(404); return true },
			"Copied 10 messages, 0 bytes|To continue: --from 10 --until 99 --limit 40"},
		{"no answer", func(http.ResponseWriter, func()) bool { panic(http.ErrAbortHandler) },
			"Copied 10 messages, 0 bytes|The last request got no answer, and may have copied more|" +
				"To continue: --from 10 --until 99 --limit 40"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var asked struct {
				Next int `json:",string"`
			}
			json.NewDecoder(r.Body).Decode(&asked)
			if asked.Next != 10 || !tt.disturb(w, interrupt) {
				fmt.Fprintf(w, `{"type": "stream", "done": 10, "next": "%d", "rest": {"from": %[1]d, "until": 99}}`,
					asked.Next+10)
			}
		}))
		var out, errs strings.Builder
		p := program{name: "mqctl", out: &out, err: &errs, here: surroundings(t, nil)}
		status := p.run(ctx, strings.Fields("replay_stream s q --limit 50 --quiet --username u --url "+node.URL))
		node.Close()
		interrupt()
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) < 3 || strings.Join(append(lines[:1:1], lines[3:]...), "|") != tt.want || status == 0 {
			t.Errorf("%s: status %d, output %q %q, want %q", tt.name, status, &out, &errs, tt.want)
		}
	}
}
