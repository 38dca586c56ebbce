package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/mismatch"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/policy"
)

// A declarer is a connection of the user app.
type declarer string

func (d declarer) Name() string     { return string(d) }
func (declarer) ClientName() string { return "billing" }
func (declarer) User() string       { return "app" }

var acceptAll = policy.Policy{Name: "lenient", Definition: map[string]any{policy.DeclareMismatch: "accept"}}

func limitedTo(n int) QueueSpec {
	return QueueSpec{Name: "orders", Durable: true, Args: amqp.Table{{Name: "x-max-length", Value: int64(n)}}}
}

func TestMismatchIsRefusedAndLoggedOnce(t *testing.T) {
	v, log := loggingVHost(t)
	q, _, err := v.DeclareQueue(limitedTo(10), nil, nil)
	must(t, err)
	for _, connection := range []declarer{"first", "second"} {
		_, _, err := v.DeclareQueue(limitedTo(1), connection, nil)
		const want = "PRECONDITION_FAILED - inequivalent arg 'x-max-length' for queue 'orders' in vhost '/': " +
			"received '1' but current is '10'"
		if err == nil || err.Error() != want {
			t.Errorf("the error is %v", err)
		}
	}
	log.want(t, `mqctl alter_queue orders '{\"x-max-length\":1}'\nTo accept such declarations: `+
		`mqctl set_policy --apply-to queues accept-orders '^orders$' '{\"declare-mismatch\":\"accept\"}'\n`+
		`The declaration:" vhost=/ queue=orders user=app connection=first client=billing argument=x-max-length `+
		`declared=1 current=10`)
	total, recent := q.Mismatches()
	if total != 2 || len(recent) != 1 || recent[0].Count != 2 || recent[0].Connection != "second" {
		t.Errorf("%d mismatches: %+v", total, recent)
	}

	// A new policy would take the mirrors away.
	must(t, v.SetPolicy(policy.Policy{Name: "ha", Pattern: "^o", Priority: -1, Definition: map[string]any{
		"ha-mode": "all",
	}}, false))
	const extends = `mqctl set_policy --apply-to all --priority=-1 ha '^o' ` +
		`'{"declare-mismatch":"accept","ha-mode":"all"}'`
	if got := (&mismatch.Mismatch{Against: q.Config()}).CommandToAccept(q.Effective().User); got != extends {
		t.Errorf("the command is %s", got)
	}
}

func TestMismatchIsAcceptedByPolicy(t *testing.T) {
	v, _ := loggingVHost(t)
	if err := v.SetPolicy(acceptAll, false); err == nil || !strings.Contains(err.Error(), "cluster version 12") {
		t.Errorf("before the upgrade is finalised: %v", err)
	}
	v.broker.gate.Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
	must(t, v.SetPolicy(acceptAll, false))
	declare := func(s QueueSpec, by Owner) *Queue {
		t.Helper()
		q, _, err := v.DeclareQueue(s, by, nil)
		must(t, err)
		return q
	}
	q := declare(limitedTo(0), nil)
	before := q.Config()
	for n := 1; n <= 100; n++ {
		declare(limitedTo(n), declarer(fmt.Sprint(n)))
	}
	total, recent := q.Mismatches()
	if q.Config() != before || total != 100 || len(recent) != 4 || recent[0].Declared != "100" {
		t.Errorf("%v has %d mismatches: %+v", q.Config().Args, total, recent)
	}

	declare(QueueSpec{Name: "log", Durable: true, Args: amqp.Table{{Name: "x-queue-type", Value: "stream"}}}, nil)
	declare(QueueSpec{Name: "log"}, nil)

	subscribes := amqp.Table{{Name: "x-subscribe", Value: "log"}, {Name: "x-selector", Value: "n > 1"}}
	sub := declare(QueueSpec{Name: "view", Durable: true, Args: subscribes}, nil)
	declare(QueueSpec{Name: "view", Durable: true}, nil)
	if sub.Selector() == nil {
		t.Error("an accepted declaration has removed the selector")
	}

	private := declare(QueueSpec{Name: "private", Exclusive: true}, declarer("owner"))
	for _, s := range []QueueSpec{{Name: "private", AutoDelete: true}, {Name: "orders", Exclusive: true}} {
		if _, _, err := v.DeclareQueue(s, declarer("other"), nil); !strings.Contains(fmt.Sprint(err), "LOCKED") {
			t.Errorf("%+v: %v", s, err)
		}
	}
	if total, _ := private.Mismatches(); total != 0 {
		t.Errorf("%d mismatches of another connection are counted", total)
	}
}
