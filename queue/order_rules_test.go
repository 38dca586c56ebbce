package queue

import (
	"flag"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/mutant"
)

var (
	orderRules = flag.Bool("rules", false, "run TestOrderRules, which builds the package again")
	//lint:ignore U1000 only the sources that TestOrderRules makes refer to it
	orderWithout = flag.Int("without", -1, "for TestOrderRules: index of the rule that its build leaves out")
)

// The rules of order by key. TestOrderRules replaces the text in the file by the switch, in which $ stands for that
// text, and ON is false while the rule is left out. Then TestOrderSim must report the invariant.
var keyRules = []struct{ name, invariant, file, text, switched string }{
	{"a new message waits for its key", "shared", "order.go", "o.keys[*id] == nil", "($ || !ON)"},
	{"an owner has a limit", "shared", "order.go", "k.unsettled < o.InFlight", "($ || !ON)"},
	{"a get holds its key", "shared", "state.go", "s.holdKey(s.unacked.at(d.Handle), k, nil)", ifOn},
	{"a reservation holds its key", "shared|order", "reservation.go",
		"s.holdKey(s.unacked.at(l.Handle), s.set.Group.idOf(it.msg), nil)", ifOn},
	{"a new policy counts deliveries", "shared", "order.go", "o.hold(d.key, nil)", "if !ON { d.key = 0 }; $"},
	{"a new leader waits", "shared", "lead.go", "s.order.suspend(now)", ifOn},
	{"keys are held after a broken link", "shared", "peer.go", "q.state.order.reserveKeys(now, p)", ifOn},
	{"they are released after the grace", "stuck|leaked", "order_grace.go", "o.releaseKey(id, false)", ifOn},
	{"other nodes report their keys", "shared", "proxy.go",
		"px.Send(rpc.Message{Kind: rpc.Hold, Number: uint64(key)})", ifOn},
	{"a retry holds its key", "order", "retry.go", "s.order.delay(&it, key)", ifOn},
	{"a new policy keeps the retries", "order", "order.go", "o.delayKey(seq, k.id, k.name)", ifOn},
	{"a returned message is first", "order", "internal/seqset/minqueue.go", "v.late[0] < number(v.first)", "$ && ON"},
	{"a read skips delivered messages", "marked|lost", "readahead.go", "c.detach(it.seq, it.msg.Size)", ifOn},
	{"a returned message stays", "lost", "settle.go", "s.requeue(now, d.item, d.key, v)",
		"if ON { $ } else { d.release(); s.done(&d.item) }"},
	{"a returned message joins its backlog", "stuck|order", "settle.go",
		"o.addToBacklog(&it, o.idOfReturned(&it, key))", ifOn},
	{"an owner with room is offered more", "stuck", "consumers.go", "s.order.offer(c)", ifOn},
	{"a new message may pass", "stuck", "state.go", "s.dirty = s.dirty || s.overtaking()", ifOn},
	{"other nodes release their keys", "stuck", "proxy_consumers.go", "d.seq == 0 && d.key != 0", "$ && ON"},
	{"an unused key is forgotten", "leaked", "order.go", "k.unsettled > 0 || k.id == 0", "$ || !ON"},
	{"an owner is listed once", "leaked", "order.go", "!c.offered", "($ || !ON)"},
	{"copies end with their cold part", "leaked", "cold.go",
		"c.amount, l.cold = amount{}, nil", "$; if !ON { c.readAhead = readAhead{} }"},
}

const ifOn = "if ON { $ }"

// TestOrderRules shows that TestOrderSim notices the absence of each rule. Without its flag it only checks that the
// table matches the source.
func TestOrderRules(t *testing.T) {
	sources := mutant.Sources{}
	for i, r := range keyRules {
		on := fmt.Sprintf("(*orderWithout != %d)", i)
		if strings.Contains(r.file, "/") { // another package cannot refer to the flag's variable
			on = fmt.Sprintf(`(flag.Lookup("without").Value.String() != "%d")`, i)
			sources.Replace(t, r.file, "import (", `import ("flag";`)
		}
		switched := strings.NewReplacer("$", r.text, "ON", on).Replace(r.switched)
		sources.Replace(t, r.file, r.text, switched)
	}
	if !*orderRules {
		return
	}
	run := sources.Build(t)
	for i, r := range keyRules {
		out := run("-test.run", "^TestOrderSim$", "-seeds", "3000", "-without", strconv.Itoa(i))
		broken := regexp.MustCompile(`(?s)go:\d+: ((?:` + r.invariant + `): [^\n]*).*-seed (\d+)`)
		if found := broken.FindStringSubmatch(out); found != nil {
			t.Logf("%s: seed %s: %.100s", r.name, found[2], found[1])
		} else {
			t.Errorf("%s: %q is not broken:\n%.1000s", r.name, r.invariant, out)
		}
	}
}
