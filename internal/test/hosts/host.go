package hosts

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A Host is a simulated machine with its own name, network and mounts. It is a thread of this process. The processes on
// the host are children of this thread, and are killed when it ends.
type Host struct {
	Name string
	IP   string

	port   string   // port of the switch to which it is connected
	net    *os.File // network namespace
	calls  chan func()
	closed chan struct{}
}

func newHost(name string) (*Host, error) {
	h := &Host{Name: name, calls: make(chan func()), closed: make(chan struct{})}
	made := make(chan error)
	go func() { // ends with close
		defer close(h.closed)
		runtime.LockOSThread() // never unlocked, so that the thread ends with the goroutine
		err := h.separate()
		made <- err
		if err != nil {
			return
		}
		for f := range h.calls {
			f()
		}
	}()
	if err := <-made; err != nil {
		return nil, err
	}
	return h, nil
}

func (h *Host) separate() error {
	if err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS); err != nil {
		return fmt.Errorf("make a network namespace: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	if err := unix.Sethostname([]byte(h.Name)); err != nil {
		return fmt.Errorf("name the host: %w", err)
	}
	var err error
	h.net, err = os.Open(fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid()))
	return err
}

func (h *Host) close() {
	close(h.calls)
	<-h.closed
	h.net.Close()
}

// Do calls f on the host, with the host's mounts, network and name. Calls are executed one at a time, so f must not
// block for long.
func (h *Host) Do(f func() error) error {
	done := make(chan error)
	h.calls <- func() { done <- f() }
	return <-done
}

// Start starts a program on the host. It is killed when the host or this process ends. The program gets a
// process group of its own, so that its signals to its group cannot reach the tests.
func (h *Host) Start(cmd *exec.Cmd) error {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	cmd.SysProcAttr.Setpgid = true
	return h.Do(cmd.Start)
}

// script runs a tool with lines as its input.
func (h *Host) script(tool []string, lines ...string) error {
	return h.Do(func() error {
		cmd := exec.Command(tool[0], tool[1:]...)
		cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", tool[0], err, out)
		}
		return nil
	})
}

// Dial connects from the host to an address, with a time limit of 5 seconds. The address must contain an IP, because
// names are resolved as on this machine.
func (h *Host) Dial(ctx context.Context, network, addr string) (c net.Conn, err error) {
	done := make(chan struct{})
	go func() { // ends with a connection or an error
		defer close(done)
		runtime.LockOSThread() // never unlocked: no other goroutine may get a thread in the host's network
		err = unix.Setns(int(h.net.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			c, err = (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, addr)
		}
	}()
	<-done
	return c, err
}

// Has reports whether the host has an IP address. Addresses may move between hosts, like those of keepalived.
func (h *Host) Has(ip string) (has bool) {
	err := h.Do(func() error {
		list, err := net.InterfaceAddrs()
		for _, a := range list {
			has = has || strings.HasPrefix(a.String(), ip+"/")
		}
		return err
	})
	return err == nil && has
}

// Own gives the host an empty /run, and writable copies of this machine's /etc and of further folders. The changes
// are kept in memory.
func (h *Host) Own(folders ...string) error {
	return h.Do(func() error {
		if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, "mode=755"); err != nil {
			return fmt.Errorf("mount a tmpfs on /run: %w", err)
		}
		for _, dir := range append([]string{"/etc"}, folders...) {
			upper, work := "/run"+dir+"/upper", "/run"+dir+"/work"
			if err := errors.Join(os.MkdirAll(upper, 0o755), os.Mkdir(work, 0o755)); err != nil {
				return err
			}
			options := "lowerdir=" + dir + ",upperdir=" + upper + ",workdir=" + work
			if err := unix.Mount("overlay", dir, "overlay", 0, options); err != nil {
				return fmt.Errorf("mount an overlay on %s: %w", dir, err)
			}
		}
		return nil
	})
}
