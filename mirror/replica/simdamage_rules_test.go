package replica

import "testing"

// damageRules are changes, each of which takes out one rule about disks that lose stored data.
var damageRules = []struct{ rule, file, old, new string }{
	{"an unreadable entry is fetched before the queue sees it", "mirror/replica/sharedlog.go",
		"if err != nil {\n\t\t\tdone(list, err)", "if true {\n\t\t\tdone(list, err)"},
	{"a mirror is not fed a hole", "mirror/replica/send.go",
		"p.repairRead(list, wanted,",
		"if true { p.post(event{kind: readDone, sendQueue: sq, list: list}); return }; p.repairRead(list, wanted,"},
	{"a new leader fetches the entries whose times are unreadable", "internal/store/times.go",
		"if damaged {", "if damaged && !true {"},
	{"a copy that misses records is not believed", "mirror/replica/damage.go",
		"case len(missing) == 0:", "case len(missing) == 0 || true:"},
	{"a copy is proved before it leads", "mirror/table.go",
		"closed := info.Unchecked ||", "closed := true ||"},
	{"an absent file counts as a fault", "internal/store/missing.go",
		"if !there[id] {", "if !there[id] && !true {"},
	{"missing numbers survive a restart", "internal/store/missing.go",
		"if len(st.missing) > 0 {", "if len(st.missing) > 0 && !true {"},
	{"a damaged store proves no clean close", "internal/store/recover.go",
		"if !faulty {", "if !faulty || true {"},
}

// Every rule can still be broken as damageRules says; with -rules each is, and TestSimDamage must notice.
func TestDamageRules(t *testing.T) {
	for _, r := range damageRules {
		t.Run(r.rule, func(t *testing.T) { breakRule(t, r.file, r.old, r.new, "^TestSimDamage$", "") })
	}
}
