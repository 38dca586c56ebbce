package args

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/queue"
)

func TestDiff(t *testing.T) {
	table := func(text string) amqp.Table {
		v, _ := term.Parse([]byte(text))
		args, err := term.Table(v.(map[string]any))
		if err != nil {
			t.Fatal(err)
		}
		return args
	}
	long := strings.Repeat("x", 2000)
	for _, tt := range []struct {
		current, declared string
		want              Difference
	}{
		{`{"x-queue-type": "classic"}`, `{"other": 1}`, Difference{}},
		{`{"x-max-length": 1}`, `{"x-message-ttl": 5}`,
			Difference{"x-message-ttl", "5", "none", "", `{"x-max-length":null,"x-message-ttl":5}`}},
		{`{}`, `{"x-queue-type": "quorum"}`, Difference{"x-queue-type", `"quorum"`, "none", "quorum", ""}},
		{`{"x-queue-type": "quorum"}`, `{"x-max-priority": 5}`,
			Difference{"x-queue-type", "none", `"quorum"`, "classic", `{"x-max-priority":5}`}},
		{`{"x-expires": 5}`, `{}`, Difference{"x-expires", "none", "5", "", `{"x-expires":null}`}},

		// No change is suggested.
		{`{}`, `{"x-expires": 5}`, Difference{"x-expires", "5", "none", "", ""}},
		{`{}`, `{"x-partitions": 2}`, Difference{"x-partitions", "2", "none", "", ""}},
		{`{}`, `{"x-max-length": "many"}`, Difference{"x-max-length", `"many"`, "none", "", ""}},
		{`{"x-queue-type": "stream"}`, `{}`, Difference{"x-queue-type", "none", `"stream"`, "", ""}},
		{`{}`, `{"x-dead-letter-exchange": "` + long + `"}`,
			Difference{"x-dead-letter-exchange", `"` + long[:valueMax-1] + "…", "none", "", ""}},
	} {
		cfg := &queue.Config{Durable: true, Args: table(tt.current)}
		Derive(cfg)
		got, differs := Diff(cfg, true, false, table(tt.declared))
		if got != tt.want || differs != (Equivalent(cfg, true, false, table(tt.declared)) != nil) {
			t.Errorf("%s declared as %s: %+v, %v", tt.current, tt.declared, got, differs)
		}
	}
	if got, _ := Diff(&queue.Config{}, true, false, nil); got != (Difference{"durable", "true", "false", "", ""}) {
		t.Errorf("durable: %+v", got)
	}
}
