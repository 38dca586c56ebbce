package integrity

import (
	"slices"
	"testing"
)

// wantPropagated calls Propagate with a function that returns done, and checks which subjects that function gets.
func wantPropagated(t *testing.T, r *Recorder, done bool, want ...Subject) {
	t.Helper()
	var got []Subject
	all := r.Propagate(func(s Subject) bool {
		got = append(got, s)
		return done
	})
	if !slices.Equal(got, want) || all != (done || len(want) == 0) {
		t.Errorf("Propagate visits %v and returns %v, want visits of %v", got, all, want)
	}
}

func TestOnlyNewLossesArePropagated(t *testing.T) {
	r := New(quiet, nil, nil)
	r.Record(Incident{Kind: Found, Subject: orders, Messages: 1})
	wantPropagated(t, r, true)
	loss := Incident{Kind: Lost, Subject: orders, Messages: 1, Offsets: &Range{First: 7, Last: 7}}
	r.Record(loss)
	if len(r.PropagationRequested()) == 0 {
		t.Error("a loss requests no propagation")
	}
	wantPropagated(t, r, true, orders)
	r.Record(loss)
	wantPropagated(t, r, true)
}

func TestLossDuringAPropagationStaysNew(t *testing.T) {
	r := New(quiet, nil, nil)
	r.RequestPropagation(orders)
	r.Propagate(func(s Subject) bool {
		r.RequestPropagation(s)
		return true
	})
	wantPropagated(t, r, true, orders)
	wantPropagated(t, r, true)
}

// The first propagation fails, the second succeeds, and the third has nothing to do.
func TestPropagationSurvivesRestarts(t *testing.T) {
	var file []byte
	save := func(b []byte) error {
		file = b
		return nil
	}
	r := New(quiet, nil, save)
	r.RequestPropagation(orders)
	r.Dismiss(func(Subject) bool { return true })
	for _, done := range []bool{false, true} {
		wantPropagated(t, r, done, orders)
		r.Close()
		r = New(quiet, file, save)
	}
	wantPropagated(t, r, true)
	r.Close()
}
