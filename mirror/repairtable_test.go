package mirror

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// cases yields every case that can occur.
func cases(yield func(Case) bool) {
	for _, here := range []Holding{Unreadable, Gone, Unknown} {
		for others := range Holdings(1 << holdings) {
			yield(Case{here, true, others, 0})
			yield(Case{here, false, others, 0})
			for leader := range holdings {
				if others&(1<<leader) != 0 {
					yield(Case{here, false, others, 1 << leader})
				}
			}
		}
	}
}

func TestRepairTableIsComplete(t *testing.T) {
	used := map[int]bool{}
	for c := range cases {
		if c.rule() < 0 {
			t.Fatalf("no rule decides %+v", c)
		}
		used[c.rule()] = true
		has := func(h Holding) bool { return c.Others&(1<<h) != 0 }
		switch r := c.Remedy(); {
		case has(Intact) != (r == Fetch):
			t.Errorf("%+v: %d, but an entry is fetched exactly if a node has it", c, r)
		case r == Lose && (c.Here == Unknown || has(Unknown)):
			t.Errorf("%+v: the entry is given up although a disk may have it", c)
		case r == Drop && (c.Here != Gone || !has(Settled)):
			t.Errorf("%+v: the entry is dropped in silence", c)
		case r == Wait && c.Leads && c.Here != Unknown && !has(Unknown):
			t.Errorf("%+v: the leader waits although all have answered", c)
		}
	}
	if len(used) != len(repairTable) {
		t.Errorf("of %d rules only %v decide a case", len(repairTable), used)
	}
}

// The model has the table as a sequence of records, and the page as a table with a row for each rule.
func TestRepairTableIsPublished(t *testing.T) {
	names := func(s Holdings) string {
		var list []string
		for h, name := range []string{"unreadable", "gone", "settled", "absent", "unknown", "intact"} {
			if s&(1<<h) != 0 {
				list = append(list, name)
			}
		}
		return strings.Join(list, ", ")
	}
	var model, page []string
	for i, r := range repairTable {
		remedy := []string{"wait", "fetch", "drop", "lose"}[r.remedy]
		model = append(model, fmt.Sprintf(`Rule(%q, %s, %q, %q, %q)`, names(r.here),
			strings.ToUpper(fmt.Sprint(r.leads)), names(r.some), names(r.leader), remedy))
		role := map[bool]string{true: "leader"}[r.leads]
		page = append(page, fmt.Sprintf("| %d | %s | %s | %s | %s | **%s**", i+1, names(r.here), role, names(r.some),
			names(r.leader), remedy))
	}
	for file, rows := range map[string][]string{"spec/Repair.tla": model, "reliability.md": page} {
		b, err := os.ReadFile("../docs/design/" + file)
		rest := strings.Join(strings.Fields(string(b)), " ")
		for _, row := range rows {
			var found bool
			_, rest, found = strings.Cut(rest, strings.Join(strings.Fields(row), " "))
			if !found {
				t.Errorf("%s lacks %s in its place (%v)", file, row, err)
				break
			}
		}
	}
}
