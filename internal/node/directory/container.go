package directory

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

// A container is the network of the Docker or Podman container that the node runs in.
type container struct {
	gateway  netip.Addr // the source of the host's connections to published ports; zero if there is none
	networks []netip.Prefix
}

// findContainer returns nil outside a container. A pod of Kubernetes does not count, because its address is valid in
// the whole cluster.
func findContainer() *container {
	exists := func(file string) bool { _, err := os.Stat(file); return err == nil }
	if os.Getenv("KUBERNETES_SERVICE_HOST") != "" || !exists("/.dockerenv") && !exists("/run/.containerenv") {
		return nil
	}
	routes, _ := os.ReadFile("/proc/net/route") // without it there is no gateway
	return &container{defaultGateway(string(routes)), ownNetworks()}
}

// neighbour reports whether ip is in one of the container's networks.
func (c *container) neighbour(ip netip.Addr) bool {
	return slices.ContainsFunc(c.networks, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// defaultGateway returns the gateway of the first default route in the text of /proc/net/route, zero if there is none.
func defaultGateway(routes string) netip.Addr {
	for line := range strings.Lines(routes) {
		if f := strings.Fields(line); len(f) > 2 && f[1] == "00000000" {
			if n, err := strconv.ParseUint(f[2], 16, 32); err == nil && n != 0 {
				return netip.AddrFrom4([4]byte(binary.NativeEndian.AppendUint32(nil, uint32(n))))
			}
		}
	}
	return netip.Addr{}
}

// ownNetworks returns the addresses of the machine's interfaces, each with the length of its network's prefix.
func ownNetworks() (out []netip.Prefix) {
	all, _ := net.InterfaceAddrs() // after an error none are known
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out = append(out, p)
		}
	}
	return out
}
