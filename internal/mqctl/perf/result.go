package perf

import (
	"fmt"
	"time"
)

// A Result contains the measurements of a run. Counts, rates and CPU times cover the measurement period; the
// verification of deliveries covers the whole run.
type Result struct {
	Window    time.Duration
	Published int64
	Delivered int64
	Writes    int64 // by producers; as many as Published if they kept the pace of Config.Rate

	Sent, Arrived int64 // publishes and deliveries during the whole run
	Missing       int64 // expected deliveries that did not arrive
	Duplicates    int64 // repeated deliveries
	Unexpected    int64 // deliveries in a queue to which the message was not routed, or of unknown origin
	Left          int64 // messages in the queues at the end
	Nacked        int64 // refused publishes

	Latency        Histogram // from write to delivery, nanoseconds
	ConfirmLatency Histogram // from write to confirm, nanoseconds

	BrokerCPU time.Duration // user and system time of Config.PIDs; 0 if there are none
	ClientCPU time.Duration // of this process
	OtherCPU  time.Duration // of all other processes; near zero on an idle machine

	BusiestCPU time.Duration // the largest part of BrokerCPU that one process has

	BrokerWritten int64 // bytes that Config.PIDs wrote to disk, in whole pages; 0 if the system does not report it
	BrokerRead    int64 // bytes that they read from files and sockets, cached or not; likewise
}

// Exact reports whether each message arrived exactly once in each queue that it was routed to and in no other, and no
// message was left.
func (r *Result) Exact() bool {
	return r.Missing == 0 && r.Duplicates == 0 && r.Unexpected == 0 && r.Left == 0 && r.Nacked == 0
}

// messages returns the number to which CPU times relate: deliveries, or publishes if there are no consumers.
func (r *Result) messages() int64 {
	if r.Delivered > 0 {
		return r.Delivered
	}
	return r.Published
}

// Rate returns deliveries per second, or publishes if there are no consumers.
func (r *Result) Rate() float64 {
	if r.Window <= 0 {
		return 0
	}
	return float64(r.messages()) / r.Window.Seconds()
}

// BrokerCPUPerMillion returns the broker's CPU seconds per million deliveries, or publishes if there are no consumers.
func (r *Result) BrokerCPUPerMillion() float64 { return perMillion(r.BrokerCPU, r.messages()) }

// ClientCPUPerMillion returns the generator's CPU seconds per million deliveries, or publishes if there are no
// consumers.
func (r *Result) ClientCPUPerMillion() float64 { return perMillion(r.ClientCPU, r.messages()) }

func perMillion(d time.Duration, n int64) float64 {
	if n == 0 {
		return 0
	}
	return d.Seconds() / float64(n) * 1e6
}

// String formats the result in a few lines.
func (r *Result) String() string {
	s := fmt.Sprintf("%.0f/s in %s: %d published, %d delivered\n", r.Rate(), r.Window.Round(time.Millisecond),
		r.Published, r.Delivered)
	if r.Exact() {
		s += fmt.Sprintf("exact: all %d deliveries came once\n", r.Arrived)
	} else {
		s += fmt.Sprintf("not exact: %d missing, %d twice, %d unexpected, %d left, %d refused\n",
			r.Missing, r.Duplicates, r.Unexpected, r.Left, r.Nacked)
	}
	for _, h := range []struct {
		name string
		h    *Histogram
	}{{"latency", &r.Latency}, {"confirms", &r.ConfirmLatency}} {
		if h.h.Count() > 0 {
			s += fmt.Sprintf("%s: p50 %s p99 %s p99.9 %s max %s\n", h.name, micros(h.h.Quantile(0.5)),
				micros(h.h.Quantile(0.99)), micros(h.h.Quantile(0.999)), micros(h.h.Max()))
		}
	}
	if r.BrokerCPU == 0 { // no processes were specified
		return s + fmt.Sprintf("CPU s per million: generator %.2f\n", r.ClientCPUPerMillion())
	}
	return s + fmt.Sprintf("CPU s per million: broker %.2f, generator %.2f; others used %.2f s\n",
		r.BrokerCPUPerMillion(), r.ClientCPUPerMillion(), r.OtherCPU.Seconds())
}

func micros(ns int64) time.Duration { return time.Duration(ns).Round(time.Microsecond) }
