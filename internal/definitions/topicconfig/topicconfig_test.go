package topicconfig

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// Check finds a setting only if All is sorted.
func TestDefaultsAreValid(t *testing.T) {
	for _, s := range All {
		if err := Check(s.Name, s.Default); err != nil {
			t.Error(err)
		}
	}
}

func TestCheck(t *testing.T) {
	for _, tt := range []struct {
		name, value string
		valid       bool
	}{
		{"no.such.setting", "1", false},
		{CleanupPolicy, "compact, delete", true},
		{CleanupPolicy, "compact,shred", false},
		{RetentionTime, " -1 ", true},
		{RetentionTime, "-2", false},
		{RetentionTime, "1.5", false},
		{RetentionTime, strings.Repeat(" ", valueMax) + "1", false},
		{MaxMessageBytes, "2147483648", false},
		{MinDirtyRatio, "1", true},
		{MinDirtyRatio, "NaN", false},
		{TimeType, "createtime", false},
		{"preallocate", "TRUE", true},
		{"preallocate", "1", false},
		{"remote.storage.enable", "true", false},
		{"leader.replication.throttled.replicas", strings.Repeat("0:1,", 100), false},
	} {
		if err := Check(tt.name, tt.value); (err == nil) != tt.valid {
			t.Errorf("%s = %q: %v", tt.name, tt.value, err)
		}
	}
}

func TestCheckArguments(t *testing.T) {
	for _, value := range []any{
		"text", amqp.Table{{Name: RetentionTime, Value: int64(1)}}, amqp.Table{{Name: RetentionTime, Value: "x"}},
	} {
		if CheckArguments(amqp.Table{{Name: Argument, Value: value}}) == nil {
			t.Errorf("%v is valid", value)
		}
	}
}

func TestConfigFallsBackOnDefaults(t *testing.T) {
	c := Config(nil).With(RetentionTime, " 5").With(CleanupPolicy, "compact").With(SegmentTime, "invalid")
	if c.Number(RetentionTime) != 5 || !c.Cleans("compact") || c.Cleans("delete") {
		t.Errorf("the own settings of %v do not count", c)
	}
	c = c.Without(CleanupPolicy)
	if c.Number(SegmentTime) != 604800000 || c.Ratio(MinDirtyRatio) != 0.5 || !c.Cleans("delete") {
		t.Errorf("%v lacks the defaults", c)
	}
}
