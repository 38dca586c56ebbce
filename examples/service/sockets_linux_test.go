package service_test

import (
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/long"
)

// familiesVariable limits the brokers started by a test to sockets of these address families.
const familiesVariable = "WARREN_TEST_FAMILIES"

func TestMain(m *testing.M) {
	if names := os.Getenv(familiesVariable); names != "" {
		restrictAddressFamilies(strings.Fields(names))
	}
	long.ExitIfShort()
	linktest.Main(m)
}

// TestAddressFamilies checks that a cluster node, which looks up the machine's address and those of other nodes, needs
// no sockets that the unit forbids.
func TestAddressFamilies(t *testing.T) {
	unit, err := os.ReadFile("warren.service")
	if err != nil {
		t.Fatal(err)
	}
	allowed := regexp.MustCompile(`(?m)^RestrictAddressFamilies=(.+)$`).FindSubmatch(unit)
	if allowed == nil {
		t.Fatal("the unit restricts no address families")
	}
	answer := uint32(unix.SECCOMP_RET_ERRNO)
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_GET_ACTION_AVAIL, 0, uintptr(unsafe.Pointer(&answer)))
	if errno != 0 {
		t.Skipf("needs a kernel that allows seccomp filters: %v", errno)
	}
	t.Setenv(familiesVariable, string(allowed[1]))
	_, port, _ := strings.Cut(freeport.Addr(), ":")
	s := linktest.Start(t, "service",
		"warren.cluster_secret", "a secret of tests only", "warren.cluster_listen", ":"+port)
	s.Queue("q")
	s.Put("", "q", 0, 1)
}

// restrictAddressFamilies restricts this process as systemd does for RestrictAddressFamilies.
func restrictAddressFamilies(names []string) {
	families := map[string]uint32{
		"AF_UNIX": unix.AF_UNIX, "AF_INET": unix.AF_INET, "AF_INET6": unix.AF_INET6, "AF_NETLINK": unix.AF_NETLINK,
	}
	const (
		load  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		end   = unix.BPF_RET | unix.BPF_K

		call, firstArgument = 0, 16 // offsets in the kernel's seccomp_data
	)
	filter := []unix.SockFilter{
		{Code: load, K: call},
		{Code: equal, K: unix.SYS_SOCKET, Jt: 1},
		{Code: end, K: unix.SECCOMP_RET_ALLOW},
		{Code: load, K: firstArgument},
	}
	for _, n := range names {
		filter = append(filter,
			unix.SockFilter{Code: equal, K: families[n], Jf: 1},
			unix.SockFilter{Code: end, K: unix.SECCOMP_RET_ALLOW})
	}
	filter = append(filter, unix.SockFilter{Code: end, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EAFNOSUPPORT)})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		panic(err)
	}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
		uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		panic(errno)
	}
}
