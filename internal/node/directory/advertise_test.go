package directory

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

// siteAt returns a site with the given listeners without TLS. ip is "" for a single node.
func siteAt(ip string, advertised config.Advertised, listeners string) Endpoints {
	s := Endpoints{Plain: listenerSet{Advertised: advertised}}
	s.IP, _ = netip.ParseAddr(ip)
	for l := range strings.FieldsSeq(listeners) {
		s.Plain.Listeners = append(s.Plain.Listeners, netip.MustParseAddrPort(l))
	}
	s.TLS.Listeners = []netip.AddrPort{netip.MustParseAddrPort("[::]:5551")}
	return s
}

func via(remote, local string) route {
	return route{protocol: config.StreamName, remote: netip.AddrPortFrom(netip.MustParseAddr(remote), 40000),
		local: netip.MustParseAddrPort(local)}
}

func TestOwnAddress(t *testing.T) {
	docker := &container{netip.MustParseAddr("172.17.0.1"),
		[]netip.Prefix{netip.MustParsePrefix("127.0.0.1/8"), netip.MustParsePrefix("172.17.0.2/16")}}
	var unset config.Advertised
	single, member := siteAt("", unset, "[::]:5552"), siteAt("172.17.0.2", unset, "[::]:5552")
	proxied, named := via("10.0.0.9", "10.0.0.10:80"), via("10.0.0.9", "10.0.0.1:5551")
	proxied.proxied, named.secure, named.serverName = true, true, "mq.example"
	unnamed := named
	unnamed.serverName = ""
	for _, tt := range []struct {
		name      string
		site      Endpoints
		container *container
		route     route
		want      string // host, port, and whether only this node is named
	}{
		{"laptop", single, nil, via("127.0.0.1", "127.0.0.1:5552"), "{localhost 5552} false"},
		{"laptop, IPv6", single, nil, via("::1", "[::1]:5552"), "{localhost 5552} false"},
		{"private network", single, nil, via("10.1.0.9", "10.0.0.1:5552"), "{10.0.0.1 5552} false"},
		{"shared address space", single, nil, via("100.64.0.9", "10.0.0.1:5552"), "{10.0.0.1 5552} false"},
		{"public address", single, nil, via("192.0.2.9", "192.0.2.1:5552"), "{192.0.2.1 5552} false"},
		{"NAT", single, nil, via("192.0.2.9", "10.0.0.1:5552"), "{name 5552} false"},
		{"TLS", single, nil, named, "{mq.example 5551} true"},
		{"TLS without SNI", single, nil, unnamed, "{name 5551} false"},
		{"PROXY header", member, nil, proxied, "{10.0.0.10 80} true"},
		{"another container", single, docker, via("172.17.0.3", "172.17.0.2:5552"), "{172.17.0.2 5552} false"},
		{"published port", single, docker, via("172.17.0.1", "172.17.0.2:5552"), "{localhost 5552} true"},
		{"published port, cluster", member, docker, via("172.17.0.1", "172.17.0.2:5552"), "{localhost 5552} true"},
		{"rootless Podman", single, docker, via("172.17.0.2", "172.17.0.2:5552"), "{localhost 5552} true"},
		{"inside a member", member, docker, via("172.17.0.2", "172.17.0.2:5552"), "{172.17.0.2 5552} false"},
		{"no listener on localhost", siteAt("", unset, "172.17.0.2:5552"), docker,
			via("172.17.0.2", "172.17.0.2:5552"), "{172.17.0.2 5552} false"},
		{"beyond the host", single, docker, via("10.0.0.9", "172.17.0.2:5552"), "{name 5552} false"},
		{"a member's address does not depend on the client's", member, docker,
			via("10.0.0.9", "172.17.0.2:5552"), "{172.17.0.2 5552} false"},
		{"advertised port", siteAt("", config.Advertised{Port: 1}, "[::]:5552"), docker,
			via("172.17.0.1", "172.17.0.2:5552"), "{localhost 1} true"},
		{"advertised host", siteAt("", config.Advertised{Host: "h"}, "[::]:5552"), docker, proxied, "{h 5552} false"},
	} {
		a := &advertiser{tt.site, "name", tt.container}
		if got := fmt.Sprint(a.self(tt.route)); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestOthersAddress(t *testing.T) {
	var unset config.Advertised
	a := &advertiser{Endpoints: siteAt("10.0.0.1", unset, "[::]:5552")}
	lan, loopback := via("10.0.0.9", "10.0.0.1:5552"), via("127.0.0.1", "127.0.0.1:5552")
	suspended := siteAt("10.0.0.2", config.Advertised{Host: "h"}, "[::]:5552")
	suspended.Plain.Closed = true
	for _, tt := range []struct {
		name  string
		other Endpoints
		route route
		want  string
	}{
		{"same network", siteAt("10.0.0.2", unset, "[::]:5553"), lan, "{10.0.0.2 5553}"},
		{"the listener that fits", siteAt("10.0.0.2", unset, "127.0.0.1:1 10.0.0.2:2"), lan, "{10.0.0.2 2}"},
		{"only for its own machine", siteAt("10.0.0.2", unset, "127.0.0.1:5552"), lan, ""},
		{"virtual address, or another network", siteAt("10.0.0.2", unset, "[::]:5552"),
			via("10.0.0.9", "10.0.0.10:5552"), ""},
		{"perhaps a tunnel", siteAt("10.0.0.2", unset, "[::]:5552"), loopback, ""},
		{"another machine's localhost", siteAt("10.0.0.2", unset, "127.0.0.1:5553"), loopback, ""},
		{"same machine", siteAt("10.0.0.1", unset, "[::]:5553"), loopback, "{localhost 5553}"},
		{"same machine, from outside", siteAt("127.0.0.1", unset, "[::]:5553"), lan, "{10.0.0.1 5553}"},
		{"another loopback address", siteAt("127.0.0.2", unset, "127.0.0.2:5552"), loopback, "{127.0.0.2 5552}"},
		{"advertised", siteAt("10.0.0.2", config.Advertised{Host: "h", Port: 1}, "[::]:5552"), loopback, "{h 1}"},
		{"no listener", siteAt("10.0.0.2", config.Advertised{Host: "h", Port: 1}, ""), lan, ""},
		{"suspended", suspended, lan, ""},
	} {
		got := ""
		if at, ok := a.other(&tt.other, tt.route); ok {
			got = fmt.Sprint(at)
			// The other node has to confirm the address when the client connects to it.
			ip, err := netip.ParseAddr(at.Host)
			if err != nil {
				ip = netip.IPv6Loopback()
			}
			r := route{protocol: config.StreamName, remote: tt.route.remote,
				local: netip.AddrPortFrom(ip, uint16(at.Port))}
			if own, _ := (&advertiser{Endpoints: tt.other}).self(r); own != at {
				t.Errorf("%s: it is named as %v, and names itself %v", tt.name, at, own)
			}
		}
		if got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
}

func TestDefaultGateway(t *testing.T) {
	routes := fmt.Sprintf("Iface\tDestination\tGateway\tFlags\neth0\t000011AC\t00000000\t0001\n"+
		"tun0\t00000000\t00000000\t0001\neth0\t00000000\t%08X\t0003\n",
		binary.NativeEndian.Uint32([]byte{172, 17, 0, 1}))
	if got := defaultGateway(routes); got.String() != "172.17.0.1" {
		t.Errorf("the gateway is %v", got)
	}
}
