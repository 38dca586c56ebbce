package diagnosis

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/wait"
)

// replay calls step for a pass every ten seconds, with a threshold of 30. The result has an x for each true.
func replay(passes int, step func(p *pass, s subject, i int) bool) string {
	c, now := new(Checker), time.Unix(1<<31, 0)
	var out strings.Builder
	for i := range passes {
		p := &pass{
			Checker: c, previous: now, now: now.Add(10 * time.Second), threshold: 30 * time.Second,
			next: map[subject]record{}, recorded: map[scope]int{},
		}
		out.WriteString(map[bool]string{true: "x", false: "."}[step(p, subject{check: backlogGrows}, i)])
		c.records, now = p.next, p.now
	}
	return out.String()
}

func TestLags(t *testing.T) {
	for name, tt := range map[string]struct {
		perPass  uint64 // messages that arrive
		backlogs []uint64
		want     string
	}{
		"a busy queue with a short backlog":    {1000, []uint64{50, 60, 70, 80, 90, 100}, "......"},
		"a burst that is worked off":           {0, []uint64{900, 800, 700, 600, 500, 400}, "......"},
		"nothing moves":                        {0, []uint64{5, 5, 5, 5, 5, 0}, "...xx."},
		"half the rate, without flapping":      {10, []uint64{20, 25, 30, 35, 40, 45, 50, 55}, "...xxxxx"},
		"the consumers catch up":               {10, []uint64{20, 30, 40, 50, 60, 30, 10, 5}, "...xxx.."},
		"a higher backlog that passes quickly": {10, []uint64{5, 15, 25, 35, 6, 6, 6}, "...xx.."},
	} {
		got := replay(len(tt.backlogs), func(p *pass, s subject, i int) bool {
			_, _, lagging := p.lags(s, 1000+uint64(i)*tt.perPass, tt.backlogs[i])
			return lagging
		})
		if got != tt.want {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}

func TestRises(t *testing.T) {
	counters := []uint64{0, 3, 5, 5, 5, 5, 5, 5, 5, 5, 6, 2}
	increases := []uint64{0, 3, 5, 5, 5, 5, 5, 5, 5, 0, 1, 2}
	replay(len(counters), func(p *pass, s subject, i int) bool {
		if got, _ := p.rises(s, counters[i]); got != increases[i] {
			t.Errorf("pass %d: got %d, want %d", i, got, increases[i])
		}
		return false
	})
}

func TestOutpaces(t *testing.T) {
	for _, tt := range []struct {
		a, b uint64 // per pass
		want string
	}{{100, 0, "...xx"}, {100, 100, "....."}, {5, 0, "....."}} {
		got := replay(len(tt.want), func(p *pass, s subject, i int) bool {
			_, long := p.outpaces(s, uint64(i)*tt.a, uint64(i)*tt.b)
			return long
		})
		if got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestOneVHostCannotUseUpTheRecords(t *testing.T) {
	got := replay(4, func(p *pass, _ subject, _ int) bool {
		for i := range recordsMax {
			p.lasts(subject{check: noConsumers, vhost: "crowded", name: strconv.Itoa(i)}, 0)
		}
		_, long := p.lasts(subject{check: noConsumers, vhost: "shop", name: "orders"}, 0)
		return long
	})
	if got != "...x" {
		t.Errorf("got %s", got)
	}
}

// Nobody would read the answers, and a pass accounts only for the work before its timeout.
func TestNoQuestionIsAskedAfterTheTimeout(t *testing.T) {
	t.Parallel()
	p, resume := &pass{Checker: new(Checker)}, make(chan struct{})
	p.questions = []question{
		func() func() { <-resume; return func() {} },
		func() func() { t.Error("asked after the timeout"); return func() {} },
	}
	p.askQueues()
	close(resume)
	wait.Until(t, "the questions end", func() bool { return !p.asking.Load() })
}
