package tree

import (
	"regexp"
	"testing"
)

// aboveTheLog matches the packages that see only entries and loss records: queues, protocols and routing.
var aboveTheLog = regexp.MustCompile(`^(queue|internal/protocol|exchange|amqp|federation|shovel)(/|$)`)

// readErrors matches what the store exports about records that it cannot read.
var readErrors = regexp.MustCompile(`^(Err|ErrIO|ErrDamaged|ErrMissing|FailFast|CutAtIOError|MarkLost|Missing|` +
	`Unreadable|Verified|Rewrite)$`)

// Damage ends at the replicated log: see docs/design/reliability.md.
func TestDamageEndsAtTheLog(t *testing.T) {
	b := linkedBroker(t)
	for _, p := range importedBy(t, "cmd/warren") {
		if !aboveTheLog.MatchString(p.dir) {
			continue
		}
		if file := p.imports["internal/store/integrity"]; file != "" {
			t.Errorf("%s imports internal/store/integrity", file)
		}
		for id, o := range b.uses[p.dir] {
			if o.Pkg() != nil && o.Pkg().Path() == module+"internal/store" && readErrors.MatchString(o.Name()) {
				t.Errorf("%s uses the store's %s", b.fset.Position(id.Pos()), o.Name())
			}
		}
	}
}
