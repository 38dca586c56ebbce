// Package alarm watches the node's memory and disk space, and raises RabbitMQ's resource alarms when either is low.
//
// The broker owns one Monitor. internal/node calls the Monitor's Check methods about once a second, and sets the limits
// from the configuration or for an operator. The package blocks nobody: package admission asks Blocked.
package alarm

import (
	"fmt"
	"log/slog"
	"math"
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
)

// Options connect a Monitor with its node. Each field may be zero.
type Options struct {
	Log   *slog.Logger
	Node  string                                      // the node's name, for log lines and events
	Event func(name string, fields func() amqp.Table) // publishes alarm.set and alarm.cleared
	// Changed is called after each change of the memory limit or of an alarm. Changed must not call the Monitor.
	Changed func(Resources)
	// Preauth does not count for the memory alarm, or anybody who reaches a port could block publishers.
	Preauth *budget.Account
}

// A Monitor has the state of both alarms. Any goroutine may call its methods. The zero value has no limits.
type Monitor struct {
	Options Options // constant after the first call of a method

	blocked     atomic.Bool
	diskUnknown atomic.Bool // the disk has a limit, and was not checked yet

	checking sync.Mutex // held while a resource is checked, until its alarm is up to date; locked before mu

	mu          sync.Mutex // guards the fields below
	r           Resources
	limits      struct{ memory, disk Limit }
	low         struct{ memory, disk bool } // result of the last checks
	diskChecked bool
	watch       []func(reason string)
}

// A Limit is a number of bytes or, if Relative is not 0, a multiple of the memory that the node may use.
type Limit struct {
	Absolute int64
	Relative float64
}

// of returns the limit in bytes, 0 if it is relative and total is unknown.
func (l Limit) of(total int64) int64 {
	if l.Relative > 0 {
		return int64(min(math.Ceil(l.Relative*float64(total)), math.MaxInt64/2))
	}
	return l.Absolute
}

// Resources contains the resources of the node with their limits, in bytes.
type Resources struct {
	MemoryTotal int64 // memory that the node may use; 0: unknown
	MemoryLimit int64 // publishers are blocked above this limit; 0: no limit
	MemoryUsed  int64
	MemoryAlarm bool
	DiskFree    int64
	DiskLimit   int64 // publishers are blocked below this limit
	DiskAlarm   bool
	DiskFault   string // reason why writing fails; "": writing works
	DiskSlow    bool   // writes take very long, and confirms wait for them
}

// Resources returns the results of the last checks.
func (a *Monitor) Resources() Resources {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.r
}

// SetMemoryLimit changes the memory limit, and checks the memory at once. As in RabbitMQ, a limit of 0 always blocks
// publishers.
func (a *Monitor) SetMemoryLimit(l Limit) {
	if l == (Limit{}) {
		l.Absolute = 1
	}
	a.mu.Lock()
	a.limits.memory = l
	a.r.MemoryLimit = l.of(a.r.MemoryTotal)
	a.resourcesChanged()
	a.mu.Unlock()
	a.CheckMemory()
}

// alarmLevel returns the bytes in use above which the memory alarm is raised; 0: there is no limit.
func (a *Monitor) alarmLevel() int64 {
	limit := a.Resources().MemoryLimit
	return limit + min(a.Options.Preauth.Used(), limit/4) // the smallest preauth budget could exceed a tiny limit
}

// SetDiskLimit changes the limit for free disk space, and applies it at once.
func (a *Monitor) SetDiskLimit(l Limit) {
	a.checking.Lock()
	defer a.checking.Unlock()
	a.mu.Lock()
	a.limits.disk = l
	a.r.DiskLimit = l.of(a.r.MemoryTotal)
	diskChecked, r := a.diskChecked, a.r
	a.mu.Unlock()
	a.diskUnknown.Store(!diskChecked)
	if diskChecked {
		a.checkDisk(r.DiskFree, r.DiskFault, r.DiskSlow)
	}
}

// SetTotalMemory sets the memory that the node may use, to which limits may be relative.
func (a *Monitor) SetTotalMemory(bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.r.MemoryTotal = bytes
	a.r.MemoryLimit = a.limits.memory.of(bytes)
	a.r.DiskLimit = a.limits.disk.of(bytes)
}

func (a *Monitor) resourcesChanged() {
	if a.Options.Changed != nil {
		a.Options.Changed(a.r)
	}
}

// Watch calls f after each change of an alarm, with the reason for blocking publishers, or "". Notify calls f too.
// f must not block.
func (a *Monitor) Watch(f func(reason string)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.watch = append(a.watch, f)
}

// Blocked reports whether publishers are blocked.
func (a *Monitor) Blocked() bool { return a.blocked.Load() }

// MayBeLowOnDisk reports whether there is a disk alarm, or the first check of the disk's limit is still to come. Queues
// begin to work before that check.
func (a *Monitor) MayBeLowOnDisk() bool {
	return a.diskUnknown.Load() || a.Blocked() && a.Resources().DiskAlarm
}

// Reason returns RabbitMQ's text for the resources that are low, or "".
func (a *Monitor) Reason() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.reason()
}

func (a *Monitor) reason() string {
	switch {
	case a.r.MemoryAlarm && a.r.DiskAlarm:
		return "low on memory & disk"
	case a.r.MemoryAlarm:
		return "low on memory"
	case a.r.DiskAlarm:
		return "low on disk"
	}
	return ""
}

// SetMemory raises or clears the memory alarm. The alarm stays so until the result of CheckMemory changes.
func (a *Monitor) SetMemory(on bool) { a.set("memory", &a.r.MemoryAlarm, on) }

// SetDisk raises or clears the disk alarm. The alarm stays so until the result of CheckDisk changes.
func (a *Monitor) SetDisk(on bool) { a.set("disk", &a.r.DiskAlarm, on) }

func (a *Monitor) set(resource string, which *bool, on bool) {
	a.mu.Lock()
	if *which == on {
		a.mu.Unlock()
		return
	}
	*which = on
	a.blocked.Store(a.reason() != "")
	a.resourcesChanged()
	a.mu.Unlock()
	if a.Options.Log != nil {
		// The text is RabbitMQ's, because alerts search for it.
		if on {
			a.Options.Log.Warn(fmt.Sprintf("%s resource limit alarm set on node '%s'.\n"+
				"*** Publishers will be blocked until this alarm clears ***", resource, a.Options.Node))
		} else {
			a.Options.Log.Warn(fmt.Sprintf("%s resource limit alarm cleared on node '%s'", resource, a.Options.Node))
		}
	}
	if a.Options.Event != nil {
		a.Options.Event(map[bool]string{true: "alarm.set", false: "alarm.cleared"}[on], func() amqp.Table {
			return amqp.Table{{Name: "source", Value: resource}, {Name: "node", Value: a.Options.Node}}
		})
	}
	a.Notify()
}

// Notify calls the watchers although no alarm may have changed, so that connections retry their blocked publishes.
func (a *Monitor) Notify() {
	a.mu.Lock()
	reason, watch := a.reason(), a.watch
	a.mu.Unlock()
	for _, f := range watch {
		f(reason)
	}
}

// CheckMemory compares the memory in use with the limit. If the memory is above the limit, CheckMemory runs a garbage
// collection and measures again, since garbage does not count. So each check during an alarm collects garbage.
func (a *Monitor) CheckMemory() {
	a.checking.Lock()
	defer a.checking.Unlock()
	limit := a.alarmLevel()
	used := memoryInUse()
	if limit > 0 && used > limit {
		runtime.GC()
		used = memoryInUse()
	}
	low := limit > 0 && used > limit
	a.mu.Lock()
	a.r.MemoryUsed = used
	flipped := low != a.low.memory
	a.low.memory = low
	a.mu.Unlock()
	if !flipped {
		return
	}
	if a.Options.Log != nil {
		state := "clear"
		if low {
			state = "set"
		}
		a.Options.Log.Info(fmt.Sprintf("vm_memory_high_watermark %s. Memory used:%d allowed:%d", state, used, limit))
	}
	a.SetMemory(low)
}

// CheckDisk compares the free space with the limit. Publishers are blocked after a write error too, but not while the
// disk is slow. A slow disk only delays confirms.
func (a *Monitor) CheckDisk(free int64, fault string, slow bool) {
	a.checking.Lock()
	defer a.checking.Unlock()
	a.checkDisk(free, fault, slow)
}

func (a *Monitor) checkDisk(free int64, fault string, slow bool) {
	defer a.diskUnknown.Store(false)
	a.mu.Lock()
	a.diskChecked = true
	limit := a.r.DiskLimit
	low := free < limit || fault != ""
	a.r.DiskFree, a.r.DiskFault, a.r.DiskSlow = free, fault, slow
	flipped := low != a.low.disk
	a.low.disk = low
	a.mu.Unlock()
	if !flipped {
		return
	}
	if a.Options.Log != nil {
		state := "sufficient"
		if free < limit {
			state = "insufficient"
		}
		a.Options.Log.Info(fmt.Sprintf("Free disk space is %s. Free bytes: %d. Limit: %d", state, free, limit))
	}
	a.SetDisk(low)
}

func memoryInUse() int64 {
	samples := [...]metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
	}
	metrics.Read(samples[:])
	return int64(samples[0].Value.Uint64() + samples[1].Value.Uint64())
}
