package term

import (
	"testing"
	"time"
)

func TestParseAge(t *testing.T) {
	for s, want := range map[string]time.Duration{
		"1s": time.Second, "90m": 90 * time.Minute, "2h": 2 * time.Hour, "1D": 24 * time.Hour, "1M": 720 * time.Hour,
		"1Y": 8760 * time.Hour, "400Y": 292 * 8760 * time.Hour,
		"": 0, "s": 0, "0s": 0, "10": 0, "1d": 0, "1.5h": 0, "-1s": 0, "+1s": 0, "1 s": 0,
	} {
		if got, ok := ParseAge(s); got != want || ok != (want != 0) {
			t.Errorf("%q: %v, %t, want %v", s, got, ok, want)
		}
	}
}
