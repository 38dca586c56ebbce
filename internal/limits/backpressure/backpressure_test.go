package backpressure

import "testing"

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestSignal(t *testing.T) {
	const limit = 100
	var s Signal
	s.Clear()
	if s.Check(limit, limit) != nil {
		t.Fatal("the signal is on at the limit")
	}
	first := s.Check(limit+1, limit)
	s.Relieve(limit/2+1, limit)
	if first == nil || closed(first) || s.Check(limit/2+1, limit) != first {
		t.Fatal("the signal does not stay on between the limit and its half")
	}
	s.Relieve(limit/2, limit)
	if !closed(first) || s.Check(limit, limit) != nil {
		t.Fatal("the signal is not off at half of the limit")
	}
	second := s.Check(2*limit, limit)
	if second == nil || closed(second) {
		t.Fatal("the signal does not turn on again")
	}
	s.Clear()
	if !closed(second) {
		t.Error("Clear wakes nobody")
	}
}
