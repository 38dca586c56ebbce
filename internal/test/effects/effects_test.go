package effects

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	. "github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/protocol/plugin"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/needs"
)

// A probe prepares a client, and returns the action that causes an effect. The action may wait, and ignores refusals.
type probe func(r *rig) (act func())

// A protocol has a row for each effect: in probes, or in never.
type protocol struct {
	title  string
	probes map[Effect][]probe
	never  []Effect // that its clients cannot cause
}

const management = "management"

// protocols is by the name of the plugin.
var protocols = map[string]protocol{
	"amqp": amqp091, "amqp1_0": amqp10, "stream": stream, "mqtt": mqtt, "stomp": stomp, "kafka": kafka,
	"rocketmq": rocketMQ, management: api,
}

func present() (names []string) {
	for _, p := range plugin.All() {
		names = append(names, p.Name)
	}
	return append(names, management)
}

func TestEachEffectAndProtocolHasARow(t *testing.T) {
	for _, name := range present() {
		p := protocols[name]
		for e := range All {
			if probed := len(p.probes[e]) > 0; probed == slices.Contains(p.never, e) {
				t.Errorf("%s needs either a probe for %q, or that effect in never", name, e.Rule().Name)
			}
		}
	}
}

// An outcome is what becomes of an effect under a limit.
type outcome string

const (
	goes    outcome = "goes"
	waits   outcome = "waits"   // it happens when the limit ends
	refused outcome = "refused" // it never happens
)

// A limit is imposed after a probe has prepared its client.
type limit struct {
	name   string
	large  bool // the bodies exceed the allowance
	impose func(*rig, *Rule) (lift func())
	want   func(e Effect, protocol string) outcome // "": the case does not exist
}

// held returns the outcome of an effect that has to wait if stops is true.
func held(e Effect, stops bool) outcome {
	switch {
	case !stops:
		return goes
	case e == Will || e == Replay: // neither a CONNECT nor a binding can wait
		return refused
	}
	return waits
}

// beyondAllowance returns the limit for effects that the allowance cannot pay for.
func beyondAllowance(l limit, applies func(*Rule) bool) limit {
	return limit{l.name + " beyond the allowance", true, l.impose, func(e Effect, _ string) outcome {
		if !e.Rule().Allowance {
			return ""
		}
		return held(e, applies(e.Rule()))
	}}
}

// admittedAs returns the rule by which a probe of e waits. A retained copy follows its publish.
func admittedAs(e Effect) *Rule {
	if e == Retain {
		return Publish.Rule()
	}
	return e.Rule()
}

var (
	alarm = limit{"an alarm", false, (*rig).raiseAlarm, func(e Effect, protocol string) outcome {
		r := admittedAs(e)
		if r.Alarm && !r.Allowance && protocol == management { // an alarm may last for hours
			return refused
		}
		return held(e, r.Alarm && !r.Allowance)
	}}
	rate = limit{"a rate", false, (*rig).limitRate, func(e Effect, _ string) outcome {
		return held(e, admittedAs(e).Rates && !e.Rule().Allowance)
	}}
	maxBytes = limit{"max-bytes", false, (*rig).fillVHost, func(e Effect, _ string) outcome {
		if e.Rule().MaxBytes && !e.Rule().Allowance {
			return refused
		}
		return goes
	}}
)

var limits = []limit{
	{"no limit", false, func(*rig, *Rule) func() { return func() {} }, func(Effect, string) outcome { return goes }},
	{"no permission", false, (*rig).revoke, func(e Effect, _ string) outcome {
		if e.Rule().Needs == nil && e != Retain && e != Will && e != Defer {
			return ""
		}
		return refused
	}},
	{"the budget for definitions", false, (*rig).useUpDefinitions, func(e Effect, _ string) outcome {
		switch {
		case e == DeclareQueue || e == DeclareExchange || e == Bind:
			return refused
		case e > AlterQueue:
			return goes
		}
		return ""
	}},
	alarm, rate, maxBytes,
	beyondAllowance(alarm, func(r *Rule) bool { return r.Alarm }),
	beyondAllowance(rate, func(r *Rule) bool { return r.Rates }),
	beyondAllowance(maxBytes, func(r *Rule) bool { return r.MaxBytes }),
}

func TestEffects(t *testing.T) {
	for _, name := range present() {
		for _, e := range slices.Sorted(maps.Keys(protocols[name].probes)) {
			for i, p := range protocols[name].probes[e] {
				for _, l := range limits {
					if want := l.want(e, name); want != "" {
						bubble.Subtest(t, fmt.Sprintf("%s/%s %d/%s", name, e.Rule().Name, i, l.name),
							func(t *testing.T) { try(t, e, p, l, want) })
					}
				}
			}
		}
	}
}

func try(t *testing.T, e Effect, p probe, l limit, want outcome) {
	r := start(t, l.large)
	act := p(r)
	r.settle()
	lift := l.impose(r, admittedAs(e))
	before, audited := r.state(), r.audited.Load()
	go act() // ends with the rig's connections
	got := goes
	if r.state() == before {
		lift()
		got = map[bool]outcome{true: refused, false: waits}[r.state() == before]
	}
	if got != want {
		t.Errorf("the effect %s; want: it %s\nbefore:\n%s\nafter:\n%s", got, want, before, r.state())
	}
	if e >= DeclareQueue && got == goes && r.audited.Load() == audited {
		t.Error("the audit log has no line")
	}
}

func TestTheReferenceHasTheRules(t *testing.T) {
	needs.AllProtocols(t)
	table := "| effect | permission | an alarm | a rate | `max-bytes` | protocols |\n|---|---|---|---|---|---|\n"
	for e := range All {
		r := e.Rule()
		permission := ""
		if p := r.Needs; p != nil {
			names := map[auth.Operation]string{auth.Configure: "configure", auth.Write: "write", auth.Read: "read"}
			permission = names[p.Operation] + " " + string(p.Kind)
		}
		cell := func(applies bool, o outcome) outcome {
			if applies && r.Allowance {
				return "allowance"
			}
			return map[bool]outcome{true: o, false: goes}[applies]
		}
		var titles []string
		for _, p := range protocols {
			if p.probes[e] != nil {
				titles = append(titles, p.title)
			}
		}
		slices.Sort(titles)
		table += fmt.Sprintf("| %s | %s | %s | %s | %s | %s |\n", r.Name, permission,
			cell(r.Alarm, waits), cell(r.Rates, waits), cell(r.MaxBytes, refused), strings.Join(titles, ", "))
	}
	text, err := os.ReadFile("../../../docs/reference/limits.md")
	if err != nil || !strings.Contains(string(text), table+"\n") {
		t.Errorf("docs/reference/limits.md lacks this table (%v):\n%s", err, table)
	}
}
