package replica

import (
	"encoding/json"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var breakTxRules = flag.Bool("txrules", false, "break each rule of transactions, and require the simulation to notice")

// txRules are changes to package queue, each of which takes out one rule, and the complaint that has to follow.
var txRules = []struct{ rule, file, old, new, complaint string }{
	{"a decision is confirmed when it is stored", "transactions.go",
		"t.deciding++", "t.deciding++; out.answer(ev); ev.from = nil", "not decided together"},
	{"a contradiction is refused", "transactions.go",
		"case t.verdict != 0 && kind != t.verdict:", "case false:", "not decided together"},
	{"a message stays until its queues have it", "transactions_outbound.go",
		"p := h.parcels[seq]", "p := h.parcels[seq]; h.q.state.shelf.done(seq)", "(not decided together|has lost)"},
	{"queues remember stamps", "transaction.go",
		"size: stampWindow}", "size: 1}", "not once"},
	{"a checkpoint names the queues that are behind", "transactions_checkpoint.go",
		"at.before(first)", "at.before(first) || true", "not decided together"},
	{"a new leader keeps the order of the commits", "transactions_recover.go",
		"cmp.Compare(a.seq, b.seq)", "cmp.Compare(b.seq, a.seq)", "out of order"},
	{"a check counts when it is delivered", "transactions.go",
		"m := notice(check,", "defer func() { t.checks++ }(); m := notice(check,", "given up unasked"},
}

// Every rule can still be broken as txRules says; with -txrules each is, and TestSimTransactions must notice.
func TestTransactionRules(t *testing.T) {
	for _, r := range txRules {
		t.Run(r.rule, func(t *testing.T) {
			file, _ := filepath.Abs(filepath.Join("../../queue", r.file))
			source, err := os.ReadFile(file)
			if err != nil || strings.Count(string(source), r.old) != 1 {
				t.Fatalf("%q is not once in %s: %v", r.old, r.file, err)
			}
			if !*breakTxRules {
				return
			}
			broken, overlay := filepath.Join(t.TempDir(), r.file), filepath.Join(t.TempDir(), "overlay")
			paths, _ := json.Marshal(map[string]any{"Replace": map[string]string{file: broken}})
			err = errors.Join(os.WriteFile(overlay, paths, 0o666),
				os.WriteFile(broken, []byte(strings.Replace(string(source), r.old, r.new, 1)), 0o666))
			if err != nil {
				t.Fatal(err)
			}
			out, _ := exec.Command("go", "test", "-count=1", "-vet=off", "-tags", "checked", "-overlay", overlay,
				"-run", "^TestSimTransactions$", "-seeds", "100", ".").CombinedOutput()
			if line := regexp.MustCompile("seed .*" + r.complaint + ".*").Find(out); line != nil {
				t.Logf("%s", line)
			} else {
				t.Errorf("no complaint with %q:\n%s", r.complaint, out)
			}
		})
	}
}
