package kafka

import (
	"testing"
	"time"
)

// A digit is a small request with that many unanswered requests, L is a large request, and a dot is pipelineDelay.
// After each step the collected requests wait (w) or are submitted (-).
func TestPipeline(t *testing.T) {
	for _, tt := range []struct{ name, steps, want string }{
		{"a producer that waits for each answer", "1111", "----"},
		{"a producer below its limit", "123434", "------"},
		{"a busy producer", "12345234512345", "----wwww-wwww-"},
		{"large requests", "5LL", "w--"},
		{"one pause", "5.12345", "w-wwww-"},
		{"a producer that has slowed down", "5.1.11", "w-w---"},
	} {
		var p pipeline
		now, got := time.Unix(1, 0), ""
		for _, step := range tt.steps {
			switch step {
			case '.':
				now = now.Add(pipelineDelay)
			case 'L':
				p.add(pipelineBytes, pipelineDepth)
			default:
				p.add(16<<10, int(step-'0'))
			}
			got += map[bool]string{true: "w", false: "-"}[p.waits(now)]
		}
		if got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}
