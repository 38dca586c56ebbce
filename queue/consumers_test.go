package queue

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// A session leaves by the links of its own consumers. The test cuts the lists behind their neighbours, so that a
// search from the front could not find them.
func TestLeavingNeedsNoSearch(t *testing.T) {
	for _, starved := range []bool{false, true} {
		s := fresh(&Config{}, NoSettings())
		s.begin()
		all := make([]*Consumer, 7)
		for i := range all {
			all[i] = &Consumer{Session: &stageSession{}}
			if err := s.consume(all[i]); err != nil {
				t.Fatal(err)
			}
			if starved {
				s.consumers.starve(s.consumers.turn(false))
			}
		}
		links := all[1].links
		all[1].links = [linkKinds]consumerLink{}
		s.leave(0, all[4].Session, failed, nil)
		all[1].links = links
		s.resume()
		want := slices.Delete(all, 4, 5)
		turns := s.consumers.groups[0].ready.appendTo(nil, byTurn)
		if !slices.Equal(s.consumers.list(), want) || !slices.Equal(turns, want) {
			t.Errorf("starved %v: the consumers are %v, and take turns as %v; want %v",
				starved, s.consumers.list(), turns, want)
		}
	}
}

func TestConsumerList(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	var consumers [6]Consumer
	var l consumerList
	var want []*Consumer
	for range 1000 {
		c := &consumers[r.IntN(len(consumers))]
		switch i := slices.Index(want, c); {
		case i >= 0:
			l.remove(c, byGroup)
			want = slices.Delete(want, i, i+1)
		case r.IntN(2) == 0:
			l.pushFront(c, byGroup)
			want = slices.Insert(want, 0, c)
		default:
			l.pushBack(c, byGroup)
			want = append(want, c)
		}
		if got := l.appendTo(nil, byGroup); !slices.Equal(got, want) {
			t.Fatalf("the list is %v, want %v", got, want)
		}
	}
}
