package selector

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

func (s *Selector) selects(m *Message) bool {
	result, _ := s.Evaluate(m, MaxSteps)
	return result == Selected
}

func TestBudget(t *testing.T) {
	long := amqp.Table{{Name: "text", Value: strings.Repeat("a", 100_000)}}
	var many amqp.Table
	for i := range 10_000 {
		many = append(many, amqp.Field{Name: fmt.Sprint("h", i), Value: true})
	}
	or := func(term string, n int) string { return strings.Repeat(term+" OR ", n) + term }
	blanks := strings.Repeat("_", 20_000)
	for _, tt := range []struct {
		name, text string
		headers    amqp.Table
		budget     int
		want       Result
	}{
		{"an ordinary selector is free", or("x LIKE 'a%b'", 10) + " OR h19", many[:20], FreeSteps, Selected},
		{"a search in a long text", or("text LIKE '%b_c%'", 20), long, MaxSteps, Rejected},
		{"blanks after %", "text LIKE '%" + blanks + "x%'", long, MaxSteps, Rejected},
		{"a long list of alternatives", or("x = 'a'", 5000), many[:20], MaxSteps, Rejected},
		{"blanks that are tried at each place", "text LIKE '%a" + blanks + "x%'", long, MaxSteps, StepLimit},
		{"the negation of that", "text NOT LIKE '%a" + blanks + "x%'", long, MaxSteps, StepLimit},
		{"a long word", "text LIKE '%" + strings.Repeat("a", 20_000) + "x%'", long, MaxSteps, StepLimit},
		{"a search beyond the budget", "text LIKE '%b%'", long, FreeSteps, StepLimit},
		{"many searches", or("text LIKE '%b%'", 1000), long, MaxSteps, StepLimit},
		{"many lists", or("text IN ('a','b','c','d','e')", 1000), long, MaxSteps, StepLimit},
		{"many comparisons", or("text <> text", 1000), long, MaxSteps, StepLimit},
		{"many headers", or("x IS NOT NULL", 1000), many, MaxSteps, StepLimit},
		{"many remainders", or("1E308 % 3E-300 < 0", 1000), nil, MaxSteps, StepLimit},
	} {
		m := amqp.Compose("", "", &amqp.Properties{Flags: amqp.FlagHeaders, Headers: tt.headers}, nil)
		got, steps := mustParse(t, tt.text).Evaluate(&Message{Header: m.Header}, tt.budget)
		if got != tt.want || steps > tt.budget {
			t.Errorf("%s: result %d after %d steps, want %d", tt.name, got, steps, tt.want)
		}
		m.Release(1)
	}
}
