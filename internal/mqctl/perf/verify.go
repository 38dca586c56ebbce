package perf

// verify compares the messages received from each queue with those sent to it.
func (r *run) verify(queues []seen, res *Result) {
	for q := range queues {
		s := &queues[q]
		res.Duplicates += s.duplicates
		res.Unexpected += s.unexpected
		if r.cfg.Producers == 0 { // another run has filled the queues: only the number is known
			continue
		}
		for id := range s.from {
			if id >= len(r.producers) {
				res.Unexpected += s.from[id].count
			}
		}
		for id, p := range r.producers {
			var came bitmap
			if id < len(s.from) {
				came = s.from[id]
			}
			missing, extra := compare(&came, p.sent.Load(), belongs(r.routes[id], q))
			res.Missing += missing
			res.Unexpected += extra
		}
	}
	if r.cfg.Producers == 0 {
		res.Missing = max(0, r.cfg.Messages-(res.Arrived-res.Duplicates))
	}
}

// belongs returns, for each route, whether it leads to the queue.
func belongs(routes []route, queue int) []bool {
	b := make([]bool, len(routes))
	for i, r := range routes {
		for _, q := range r.queues {
			if q == queue {
				b[i] = true
			}
		}
	}
	return b
}

// compare returns the numbers of missing and of unexpected messages below sent. Message n is expected if belongs[n
// modulo its length] is true.
func compare(came *bitmap, sent int64, belongs []bool) (missing, extra int64) {
	var right int64 // expected and received
	slot := 0
	for n := range uint64(sent) {
		if belongs[slot] {
			if came.has(n) {
				right++
			} else {
				missing++
			}
		}
		slot++
		if slot == len(belongs) {
			slot = 0
		}
	}
	return missing, came.count - right
}
