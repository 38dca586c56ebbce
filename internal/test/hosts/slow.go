package hosts

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A Line describes the connection of a distant host.
type Line struct {
	Delay time.Duration // of each packet, in each direction
	Rate  int           // bytes per second in each direction; 0: no limit
}

// longest is the maximum time that a packet waits for its turn on a line. Packets that would have to wait longer are
// dropped.
const longest = 200 * time.Millisecond

const (
	tun       = "slow" // name of the device
	mtu       = 1500
	onTheWay  = 10_000 // maximum number of packets in transit from one host to another
	ipv4      = 4
	ipv4Least = 20 // size of the header in bytes
)

// wan simulates distant hosts. Each host has a TUN device, and this process forwards the packets between them, because
// few kernels can delay packets themselves.
type wan struct {
	mu    sync.Mutex // guards lines
	lines map[netip.Addr]*line

	devices map[netip.Addr]*os.File
	tasks   sync.WaitGroup
}

// A line has one entry per direction: the time at which the next packet can be sent.
type line struct {
	Line
	out, in time.Time
}

// Slow routes all packets between the host and the others over the given line. Between two distant hosts both lines
// apply. Existing connections continue. The zero Line ends the simulation for the host. All hosts must have been added
// before the first call.
func (n *Network) Slow(h *Host, l Line) error {
	if n.wan == nil {
		if err := n.openWAN(); err != nil {
			return err
		}
	}
	addr := netip.MustParseAddr(h.IP)
	n.wan.mu.Lock()
	_, was := n.wan.lines[addr]
	delete(n.wan.lines, addr)
	if l != (Line{}) {
		n.wan.lines[addr] = &line{Line: l}
	}
	n.wan.mu.Unlock()
	if was == (l != Line{}) {
		return nil
	}
	var errs []error
	for _, k := range n.Hosts {
		if _, both := n.wan.lines[netip.MustParseAddr(k.IP)]; k == h || both {
			continue
		}
		verb := "replace"
		if was {
			verb = "delete"
		}
		errs = append(errs,
			h.script(ipTool, fmt.Sprintf("route %s %s dev %s src %s", verb, k.IP, tun, h.IP)),
			k.script(ipTool, fmt.Sprintf("route %s %s dev %s src %s", verb, h.IP, tun, k.IP)))
	}
	return errors.Join(errs...)
}

func (n *Network) openWAN() error {
	f := &wan{lines: map[netip.Addr]*line{}, devices: map[netip.Addr]*os.File{}}
	n.wan = f
	for _, h := range n.Hosts {
		err := h.Do(func() error {
			fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
			if err != nil {
				return fmt.Errorf("open /dev/net/tun: %w", err)
			}
			req, err := unix.NewIfreq(tun)
			if err == nil {
				req.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
				err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
			}
			if err != nil {
				unix.Close(fd)
				return fmt.Errorf("make a TUN device: %w", err)
			}
			f.devices[netip.MustParseAddr(h.IP)] = os.NewFile(uintptr(fd), tun)
			return nil
		})
		if err != nil {
			return err
		}
		if err := h.script(ipTool, fmt.Sprintf("link set %s mtu %d txqueuelen 1000 up", tun, mtu)); err != nil {
			return err
		}
	}
	for from := range f.devices {
		f.tasks.Go(func() { f.carry(from) })
	}
	return nil
}

type packet struct {
	data []byte
	due  time.Time
}

// carry forwards packets from one host to the others, in order. It ends when the device is closed.
func (f *wan) carry(from netip.Addr) {
	ways := map[netip.Addr]chan packet{}
	for to, device := range f.devices {
		way := make(chan packet, onTheWay)
		ways[to] = way
		f.tasks.Go(func() { // ends with carry
			for p := range way {
				time.Sleep(time.Until(p.due))
				device.Write(p.data) // packets that the host does not accept are lost, as on any network
			}
		})
		defer close(way)
	}
	for {
		data := make([]byte, mtu)
		n, err := f.devices[from].Read(data)
		if err != nil {
			return
		}
		if n < ipv4Least || data[0]>>4 != ipv4 {
			continue
		}
		to := netip.AddrFrom4([4]byte(data[16:20]))
		if due, ok := f.pass(from, to, n); ok && ways[to] != nil {
			select {
			case ways[to] <- packet{data[:n], due}:
			default: // dropped
			}
		}
	}
}

// pass returns the arrival time of a packet sent now. ok is false if it is dropped.
func (f *wan) pass(from, to netip.Addr, size int) (due time.Time, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	due, ok = time.Now(), true
	take := func(l *line, turn *time.Time) {
		if turn.Before(due) {
			*turn = due
		}
		if l.Rate > 0 {
			ok = ok && turn.Sub(due) <= longest
			if !ok {
				return
			}
			*turn = turn.Add(time.Duration(size) * time.Second / time.Duration(l.Rate))
		}
		due = turn.Add(l.Delay)
	}
	if l := f.lines[from]; l != nil {
		take(l, &l.out)
	}
	if l := f.lines[to]; l != nil {
		take(l, &l.in)
	}
	return due, ok
}

func (f *wan) close() {
	for _, d := range f.devices {
		d.Close()
	}
	f.tasks.Wait()
}
