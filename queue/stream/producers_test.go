package stream

import (
	"testing"
)

// Processes that have ended without all their answers do not make every chunk longer for ever.
func TestProducersAreBounded(t *testing.T) {
	var p producers
	for id := range uint64(100) {
		p.store(int64(id), &publishRun{producer: id + 1, number: 1, n: 1})
	}
	p.prune(100)
	if len(p.list) != producersMax || !p.has(100, 1) {
		t.Errorf("left: %v", p.list)
	}
	p.prune(98 + producerLife)
	if len(p.list) != 1 || !p.has(100, 1) {
		t.Errorf("left after an hour: %v", p.list)
	}
}

// A producer that prune has removed while its publishes waited is listed until it has all their answers.
func TestProducerOutlastsLongWait(t *testing.T) {
	var p producers
	p.admit(0, 1, 1)
	p.admit(0, 1, 2)
	p.prune(producerLife)
	p.store(producerLife, &publishRun{producer: 1, number: 1, n: 2})
	p.forget(1, 1)
	if !p.has(1, 2) || p.admit(producerLife, 1, 2) {
		t.Errorf("left: %v %v", p.list, p.states)
	}
}
