package torture

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"
)

// The instances of an application, and the keys of each: see TestRocketMQ.
const instances, keysEach = 2, 5

// A ledger has what the instances of an application have printed.
type ledger struct {
	library string

	mu         sync.Mutex // guards the fields below
	keys       map[string]*sequence
	periods    []*period // the last is the present one
	violations []string
}

// A sequence is the numbers of one key.
type sequence struct {
	confirmed, got         map[int]bool
	lastConfirmed, lastGot int // the highest
	confirmedAt, gotAt     time.Time
	marked                 int // lastConfirmed at the last mark
}

// A period has the figures of one kind of fault. The pauses are the longest of any key.
type period struct {
	name                           string
	confirmed, aborted, duplicates int
	sendPause, consumePause        time.Duration
}

func newLedger(library string) *ledger {
	return &ledger{library: library, keys: map[string]*sequence{}, periods: []*period{{}}}
}

func (l *ledger) begin(fault string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.periods = append(l.periods, &period{name: fault})
}

// record adds a line of the output.
func (l *ledger) record(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var event, key string
	var n int
	if _, err := fmt.Sscan(line, &event, &key, &n); err != nil {
		l.violations = append(l.violations, "has printed "+line)
		return
	}
	s, p, now := l.keys[key], l.periods[len(l.periods)-1], time.Now()
	if s == nil {
		s = &sequence{confirmed: map[int]bool{}, got: map[int]bool{}}
		l.keys[key], s.confirmedAt, s.gotAt = s, now, now
	}
	switch transactional := strings.HasSuffix(key, "-tx"); {
	case event == "confirmed":
		p.confirmed, p.sendPause = p.confirmed+1, max(p.sendPause, now.Sub(s.confirmedAt))
		s.confirmed[n], s.lastConfirmed, s.confirmedAt = true, n, now
	case event == "aborted":
		p.aborted++
	case s.got[n]:
		p.duplicates++
	default:
		if transactional && !s.confirmed[n] { // the application prints a commit before it tells the broker
			l.violations = append(l.violations, fmt.Sprintf("has got %s %d, which is not committed", key, n))
		} else if !transactional && n != s.lastGot+1 {
			l.violations = append(l.violations, fmt.Sprintf("has got %s %d after %d", key, n, s.lastGot))
		}
		p.consumePause = max(p.consumePause, now.Sub(s.gotAt))
		s.got[n], s.lastGot, s.gotAt = true, max(s.lastGot, n), now
	}
}

// mark sets the point from which gotOn counts, and up to which complete looks.
func (l *ledger) mark() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.keys {
		s.marked = s.lastConfirmed
	}
}

// gotOn returns nil if some new messages of each key have arrived.
func (l *ledger) gotOn() error {
	const some = 20
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.keys) < instances*keysEach {
		return fmt.Errorf("only %d keys have messages", len(l.keys))
	}
	for key, s := range l.keys {
		if s.lastGot < s.marked+some {
			return fmt.Errorf("%s was confirmed up to %d, is confirmed up to %d, and has arrived up to %d",
				key, s.marked, s.lastConfirmed, s.lastGot)
		}
	}
	return nil
}

// complete returns nil if all messages have arrived that were confirmed at the mark.
func (l *ledger) complete() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lost := l.lost(); lost != nil {
		return fmt.Errorf("%d are missing: %.500v", len(lost), strings.Join(lost, ", "))
	}
	return nil
}

func (l *ledger) lost() (list []string) {
	for key, s := range l.keys {
		for n := range s.confirmed {
			if n <= s.marked && !s.got[n] {
				list = append(list, fmt.Sprint(key, " ", n))
			}
		}
	}
	return list
}

// report prints the figures, and fails the test for the violations.
func (l *ledger) report(t *testing.T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\n%s: a node is\tconfirmed\trolled back\tduplicates\tlongest pause: sends\tconsumption\n",
		l.library)
	for _, p := range l.periods[1:] {
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%.1f s\t%.1f s\n",
			p.name, p.confirmed, p.aborted, p.duplicates, p.sendPause.Seconds(), p.consumePause.Seconds())
	}
	table.Flush()
	fmt.Printf("%d lost, %d out of order or not committed\n", len(l.lost()), len(l.violations))
	for _, text := range l.violations[:min(len(l.violations), 10)] {
		t.Errorf("%s %s", l.library, text)
	}
}

func TestLedger(t *testing.T) {
	for _, tt := range []struct {
		lines            string
		lost, violations int
	}{
		{"got k 1,confirmed k 1,confirmed k 2,got k 2,got k 1", 0, 0},
		{"confirmed k 1,confirmed k 2,got k 1", 1, 0},
		{"confirmed k 1,confirmed k 2,got k 2,got k 1", 0, 2},
		{"confirmed k-tx 1,aborted k-tx 2,confirmed k-tx 3,got k-tx 3,got k-tx 1", 0, 0},
		{"confirmed k-tx 1,aborted k-tx 2,got k-tx 2", 1, 1},
	} {
		l := newLedger("")
		for line := range strings.SplitSeq(tt.lines, ",") {
			l.record(line)
		}
		l.mark()
		if len(l.lost()) != tt.lost || len(l.violations) != tt.violations {
			t.Errorf("%s: lost %q, violations %q", tt.lines, l.lost(), l.violations)
		}
	}
}
