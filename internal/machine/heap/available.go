// Package heap adapts Go's garbage collector to a broker, and returns memory to the system. It also finds out how much
// memory the process may use.
package heap

import (
	"bufio"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"
)

// Available returns the memory that this process may use, in bytes; 0 if that is unknown.
func Available() int64 { return availableMemory(os.DirFS("/"), machineMemory()) }

// availableMemory returns the smallest of machine and the memory limits of this process's control group and its
// ancestors, such as a container's limit. It reads the Linux cgroup files below root.
func availableMemory(root fs.FS, machine int64) int64 {
	f, err := root.Open("proc/self/cgroup")
	if err != nil {
		return machine
	}
	defer f.Close()
	least := machine
	for lines := bufio.NewScanner(f); lines.Scan(); { // cgroup v2: "0::/path", v1: "7:memory:/path"
		fields := strings.SplitN(lines.Text(), ":", 3)
		if len(fields) != 3 {
			continue
		}
		mount, file := "sys/fs/cgroup", "memory.max"
		if fields[1] != "" {
			if !strings.Contains(","+fields[1]+",", ",memory,") {
				continue
			}
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		}
		// In a container the path may be the host's, with only its last part mounted. Then the limit at the root of the
		// mount applies.
		for dir := strings.Trim(path.Clean(fields[2]), "/"); ; dir = path.Dir(dir) {
			if limit := readNumber(root, path.Join(mount, dir, file)); limit > 0 && (least == 0 || limit < least) {
				least = limit
			}
			if dir == "." || dir == "" {
				break
			}
		}
	}
	return least
}

// readNumber returns the number in a file, or 0 if the file is missing or holds something else, such as "max".
func readNumber(root fs.FS, name string) int64 {
	b, err := fs.ReadFile(root, name)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0
	}
	return n
}
