package mqctl

import (
	"strings"
	"testing"
)

func TestPartialDiagnosis(t *testing.T) {
	for _, findings := range [][]any{nil, {object{"check": "disk_alarm"}}} {
		for _, partial := range []bool{false, true} {
			summary, _, _ := strings.Cut(describeDiagnosis(object{"findings": findings, "partial": partial}), "\n")
			if strings.Contains(summary, "partial view") != partial {
				t.Errorf("partial is %v, and the summary is %q", partial, summary)
			}
		}
	}
}
