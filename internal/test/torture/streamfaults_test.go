package torture

import (
	"time"
)

var streamFaults = []fault{
	{name: "stream leader killed", queues: 1, run: func(s *scene) { s.crash(s.leader(wideStream)) }},
	{name: "stream leader frozen", queues: 1, run: func(s *scene) { s.freeze(s.leader(wideStream)) }},
	{name: "stream leader cut off", queues: 1, run: func(s *scene) {
		i := s.leader(wideStream)
		s.isolate(i, s.around(i)...)
	}},
	{name: "breaks of all links", run: func(s *scene) { s.interrupt(8, s.cut, func() []way { return allWays }) }},
	{name: "breaks of one link", run: func(s *scene) { s.interrupt(8, s.cut, s.anyLink) }},
	{name: "resets of all links", run: func(s *scene) { s.interrupt(8, s.reset, func() []way { return allWays }) }},
	{name: "resets of one link", run: func(s *scene) { s.interrupt(8, s.reset, s.anyLink) }},
}

var allWays = []way{{0, 1}, {1, 0}, {0, 2}, {2, 0}, {1, 2}, {2, 1}}

// anyLink returns both ways between two random nodes.
func (s *scene) anyLink() []way {
	i := 2 * s.rng.IntN(3)
	return allWays[i : i+2]
}

// interrupt breaks links for a second, again and again. Some breaks come before the cluster has recovered from the last.
func (s *scene) interrupt(times int, how func(...way), which func() []way) {
	for i := range times {
		if i%2 == 1 {
			s.hold(time.Duration(s.rng.IntN(1500)) * time.Millisecond)
		} else {
			s.progress(20)
		}
		how(which()...)
		s.hold(time.Second)
		s.heal()
		s.cut()
	}
}
