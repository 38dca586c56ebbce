package replica

import (
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var breakDeduplication = flag.Bool("dedup-rules", false, "break each rule of deduplication and see the simulation fail")

// Each rule of deduplication can still be broken as this table says. With -dedup-rules each is, and the simulation must
// notice.
func TestDeduplicationRules(t *testing.T) {
	for _, r := range []struct{ rule, file, old, new string }{
		{"ids are read from the log", "queue/dedup_ledger.go",
			"s.dedup.replay(now, rec.Body)", "_ = now"},
		{"records are no messages", "queue/cold.go",
			"s.detachRecords(first)", "_ = first"},
		{"a repeat waits for its first copy", "queue/dedup.go",
			"if len(d.unsafe) == 0 {\n\t\ts.leaveOut", "if true {\n\t\ts.leaveOut"},
		{"the ids of a failed message are taken back", "queue/dedup.go",
			"d.disown(&a.identity, a.seq)", "_ = a"},
		{"destinations recognise stamps", "queue/dedup.go",
			"id.has |= byStamp", "_ = id"},
		{"a repeat waits at the gate", "queue/gate.go",
			"first != nil {", "first != nil && false {"},
		{"the gate takes back the id of a refused message", "queue/gate.go",
			"g.end(now, number, !p.refused,", "g.end(now, number, true,"},
		{"a leader with a broken disk leaves its entries to the next", "mirror/group.go",
			"g.firm && g.others()", "false"},
	} {
		t.Run(r.rule, func(t *testing.T) {
			file, err := filepath.Abs(filepath.Join("..", "..", r.file))
			if err != nil {
				t.Fatal(err)
			}
			source, err := os.ReadFile(file)
			if err != nil || strings.Count(string(source), r.old) != 1 {
				t.Fatalf("not once in %s: %s (%v)", r.file, r.old, err)
			}
			if !*breakDeduplication {
				return
			}
			broken, overlay := filepath.Join(t.TempDir(), "broken.go"), filepath.Join(t.TempDir(), "overlay")
			list, _ := json.Marshal(map[string]any{"Replace": map[string]string{file: broken}})
			for name, data := range map[string]string{
				broken: strings.Replace(string(source), r.old, r.new, 1), overlay: string(list),
			} {
				if err := os.WriteFile(name, []byte(data), 0o666); err != nil {
					t.Fatal(err)
				}
			}
			out, _ := exec.Command("go", "test", "-count=1", "-vet=off", "-failfast", "-overlay", overlay, "-run",
				"^TestRepeatsAfterLeadersDiskFails$|^TestSimDeduplication$", "-seeds", "200", ".").CombinedOutput()
			found := regexp.MustCompile(`seed \d+ at .*`).Find(out)
			if found == nil {
				t.Fatalf("the simulation has not noticed: %s", out)
			}
			t.Logf("%s", found)
		})
	}
}
