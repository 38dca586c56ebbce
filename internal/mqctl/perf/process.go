package perf

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"time"
)

// tick is the unit of CPU time in /proc, which for user space is always 1/100 s.
const tick = 10 * time.Millisecond

// CPU returns the user and system time of processes on this machine, including all threads, to the nanosecond.
func CPU(pids []int) (time.Duration, error) {
	var sum time.Duration
	for _, pid := range pids {
		used, err := processCPU(pid)
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

// AnonMemory returns the anonymous resident memory of processes, in bytes.
func AnonMemory(pids []int) (int64, error) { return memory(pids, "RssAnon") }

// ResidentMemory returns the resident memory of processes, including mapped files, in bytes.
func ResidentMemory(pids []int) (int64, error) { return memory(pids, "VmRSS") }

// PeakMemory returns the maximum of ResidentMemory since the processes started, in bytes. For several processes it is
// the sum of their maxima.
func PeakMemory(pids []int) (int64, error) { return memory(pids, "VmHWM") }

// memory returns the sum of a value in /proc/PID/status, which is in KiB.
func memory(pids []int, name string) (int64, error) {
	var sum int64
	for _, pid := range pids {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, err
		}
		_, after, ok := bytes.Cut(b, []byte("\n"+name+":"))
		f := bytes.Fields(after)
		if !ok || len(f) == 0 {
			return 0, fmt.Errorf("/proc/%d/status has no %s", pid, name)
		}
		n, err := strconv.ParseInt(string(f[0]), 10, 64)
		if err != nil {
			return 0, err
		}
		sum += n << 10
	}
	return sum, nil
}

// transferred returns the sum of a counter of bytes in /proc/PID/io. It is 0 if the system does not report it, for
// example for other users' processes.
func transferred(pids []int, name string) int64 {
	var sum int64
	for _, pid := range pids {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
		_, after, _ := bytes.Cut(b, []byte(name+": "))
		line, _, _ := bytes.Cut(after, []byte("\n"))
		n, _ := strconv.ParseInt(string(line), 10, 64)
		sum += n
	}
	return sum
}

// machineCPU returns the time in which the CPUs were not idle, including time taken by the hypervisor. It is 0 if it
// cannot be read.
func machineCPU() time.Duration {
	b, _ := os.ReadFile("/proc/stat")
	line, _, _ := bytes.Cut(b, []byte("\n"))
	var sum time.Duration
	for i, f := range bytes.Fields(line) {
		const idle, iowait, guest = 4, 5, 9 // guest time is included in user time
		if i == 0 || i == idle || i == iowait || i >= guest {
			continue
		}
		n, _ := strconv.ParseInt(string(f), 10, 64)
		sum += time.Duration(n) * tick
	}
	return sum
}

// A usage is the CPU time used so far, by consumer.
type usage struct {
	at                      time.Time
	broker, client, machine time.Duration
	published, delivered    int64
	writes                  int64 // by producers
	written, read           int64 // by the broker, in bytes

	processes []time.Duration // the parts of broker
}

// readUsage reads all counters. pids may be empty.
func readUsage(pids []int) (u usage, err error) {
	u.at = time.Now()
	u.machine = machineCPU()
	for _, pid := range pids {
		used, err := processCPU(pid)
		if err != nil {
			return u, fmt.Errorf("broker's CPU time: %w", err)
		}
		u.broker, u.processes = u.broker+used, append(u.processes, used)
	}
	u.written, u.read = transferred(pids, "write_bytes"), transferred(pids, "rchar")
	u.client, _ = CPU([]int{os.Getpid()})
	return u, nil
}

// other returns the time used by neither the broker nor the generator since an earlier reading.
func (u usage) other(since usage) time.Duration {
	return max(0, (u.machine-since.machine)-(u.broker-since.broker)-(u.client-since.client))
}

// since returns the measurements of the period from an earlier reading to u.
func (u usage) since(before usage) Result {
	var busiest time.Duration
	for i, used := range u.processes {
		busiest = max(busiest, used-before.processes[i])
	}
	return Result{
		Window:    u.at.Sub(before.at),
		Published: u.published - before.published,
		Delivered: u.delivered - before.delivered,
		Writes:    u.writes - before.writes,
		BrokerCPU: u.broker - before.broker,
		ClientCPU: u.client - before.client,
		OtherCPU:  u.other(before),

		BusiestCPU: busiest,

		BrokerWritten: u.written - before.written,
		BrokerRead:    u.read - before.read,
	}
}
