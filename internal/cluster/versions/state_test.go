package versions

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
)

var (
	earlier = Program{"0.1.0", First, First}
	later   = Program{"0.2.0", First, First + 1}
)

func cluster(a, b Program) *State {
	return &State{Finalized: First, Active: First, Changed: 1000, Nodes: []Node{{"a", a, true}, {"b", b, true}}}
}

func TestGate(t *testing.T) {
	f := Feature{"the novelty", First + 1}
	finalized := cluster(later, later)
	finalized.Finalized = f.Version
	for _, tt := range []struct {
		state *State
		want  string
	}{
		{cluster(later, earlier), "upgrade b, and run 'mqctl upgrade finalize'"},
		{cluster(Program{}, earlier), "upgrade a, b, and run 'mqctl upgrade finalize'"},
		{cluster(later, later), "run 'mqctl upgrade finalize'"},
		{finalized, "run 'mqctl upgrade finalize'"},
	} {
		var g Gate
		g.Set(tt.state)
		want := "the novelty needs cluster version 12, and the cluster has version 11: " + tt.want
		var got *amqp.Error
		if !errors.As(g.Require(f), &got) || got.Code != amqp.PreconditionFailed || got.Text != want || g.Allows(f) {
			t.Errorf("the error is %v, want %q", got, want)
		}
	}
	var g Gate
	if !g.Allows(Feature{}) || g.Allows(f) {
		t.Error("the zero Gate does not have the first version")
	}
	g.Set(&State{Finalized: f.Version, Active: f.Version})
	if err := g.Require(f); err != nil || !g.Allows(f) {
		t.Errorf("after the activation: %v", err)
	}
}

func TestFinalizeAt(t *testing.T) {
	if at, ok := cluster(later, later).FinalizeAt(time.Minute); !ok || at.UnixMilli() != 61_000 {
		t.Errorf("the finalisation is at %v, %v", at, ok)
	}
	held := cluster(later, later)
	held.Held = true
	for name, s := range map[string]*State{
		"held": held, "mixed": cluster(later, earlier), "no upgrade": cluster(earlier, earlier),
	} {
		if _, ok := s.FinalizeAt(time.Minute); ok {
			t.Errorf("%s: a finalisation is planned", name)
		}
	}
	if _, ok := cluster(later, later).FinalizeAt(0); ok {
		t.Error("a finalisation is planned although the setting says never")
	}
}

// A cluster that never finalises, or that skips releases, must find its version in every later program.
func TestEveryVersionIsSupported(t *testing.T) {
	for version := First; version <= Newest(); version++ {
		if !This(Release).Supports(version) {
			t.Errorf("version %d is not supported", version)
		}
	}
	for _, f := range features {
		if f.Version <= First || strings.TrimSpace(f.Name) == "" {
			t.Errorf("the feature %+v needs a name, and a version above %d", f, First)
		}
	}
}
