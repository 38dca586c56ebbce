package process

import (
	"cmp"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Thread is a thread of this process, with its activity since its start.
type Thread struct {
	ID      int
	Running time.Duration
	Waiting time.Duration // time in which it was ready to run but had no processor
}

// Threads returns all threads, sorted by ID.
func Threads() []Thread { return threads(os.DirFS("/proc/self/task")) }

func threads(tasks fs.FS) (out []Thread) {
	all, _ := fs.ReadDir(tasks, ".") // empty without /proc
	for _, task := range all {
		id, err := strconv.Atoi(task.Name())
		b, noFile := fs.ReadFile(tasks, task.Name()+"/schedstat")
		numbers := strings.Fields(string(b))
		if err != nil || noFile != nil || len(numbers) < 2 { // the thread may have ended
			continue
		}
		running, _ := strconv.ParseInt(numbers[0], 10, 64) // nanoseconds, like the next
		waiting, _ := strconv.ParseInt(numbers[1], 10, 64)
		out = append(out, Thread{id, time.Duration(running), time.Duration(waiting)})
	}
	slices.SortFunc(out, func(a, b Thread) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// maxStacks is the limit for the stacks that Stuck reads, in bytes: those of about 100,000 goroutines. The rest is
// ignored.
const maxStacks = 64 << 20

// waits matches the first line in the stack of a goroutine that waits for a lock. It includes the minutes, if any.
var waits = regexp.MustCompile(
	`^goroutine \d+ (?:gp=\S+ m=\S+ (?:mp=\S+ )?)?\[sync\.(?:RW)?Mutex\.\w+(?:, (\d+) minutes)?`)

// Stuck returns the number of goroutines, and the stacks of those that have waited for a lock for at least the given
// time. It stops the process for some milliseconds if there are thousands of goroutines. The runtime starts measuring a
// wait at the next garbage collection, at most two minutes later.
func Stuck(least time.Duration) (all int, stacks []string) {
	text := make([]byte, 1<<20)
	for {
		n := runtime.Stack(text, true)
		if n < len(text) || len(text) >= maxStacks {
			text = text[:n]
			break
		}
		text = make([]byte, 4*len(text))
	}
	for stack := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		all++
		m := waits.FindStringSubmatch(stack)
		if m == nil {
			continue
		}
		if minutes, _ := strconv.Atoi(m[1]); time.Duration(minutes)*time.Minute >= least {
			stacks = append(stacks, stack)
		}
	}
	return all, stacks
}
