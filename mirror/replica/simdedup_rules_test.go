package replica

import (
	"flag"
	"regexp"
	"testing"

	"github.com/warrenmq/warren/internal/test/mutant"
)

var breakRules = flag.Bool("rules", false, "break each rule in the simulations' tables, and see a test fail")

// Each rule of deduplication can still be broken as this table says. With -rules each is, and the simulation must
// notice.
func TestDeduplicationRules(t *testing.T) {
	for _, r := range []struct{ rule, file, old, new string }{
		{"ids are read from the log", "queue/internal/dedup/store.go",
			"changelog.Each(src, seqs,", "changelog.Each(src, nil,"},
		{"records are no messages", "queue/cold.go",
			"s.dedup.detachRecords(l.cold, first)", "_ = first"},
		{"a repeat waits for its first copy", "queue/dedup.go",
			"if d.uncommitted != nil {\n\t\twaiting.after", "if false {\n\t\twaiting.after"},
		{"the ids of a failed message are taken back", "queue/dedup.go",
			"d.Undo(&a.ids, a.seq)", "_ = a"},
		{"destinations recognise idempotency keys", "queue/internal/dedup/ids.go",
			"id.has |= byKey", "_ = id"},
		{"a repeat waits at the exchange", "queue/system/exchange.go",
			"; first != nil {", "; false {"},
		{"the exchange takes back the id of a refused message", "queue/system/exchange.go",
			"x.end(now, number, !m.refused,", "x.end(now, number, true,"},
		{"a leader with a broken disk leaves its entries to the next", "mirror/group.go",
			"g.deduplicated &&", "false &&"},
	} {
		t.Run(r.rule, func(t *testing.T) {
			breakRule(t, r.file, r.old, r.new, "^TestRepeatsAfterLeadersDiskFails$|^TestSimDeduplication$", "")
		})
	}
}

// breakRule checks that a text is once in a file, whose path begins at the root of the module. With -rules it replaces
// the text, and requires one of the tests to fail with a complaint that matches the regular expression.
func breakRule(t *testing.T, file, old, new, tests, complaint string) {
	sources := mutant.Sources{}.Replace(t, "../../"+file, old, new)
	if !*breakRules {
		return
	}
	out := sources.Build(t)("-test.run", tests, "-seeds", "1000")
	if line := regexp.MustCompile(`seed \d+.*` + complaint + ".*").FindString(out); line != "" {
		t.Log(line)
	} else {
		t.Errorf("no complaint with %q:\n%s", complaint, out)
	}
}
