package link

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/machine"
)

func TestLocalAddresses(t *testing.T) {
	e := Exemptions{Addresses: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:2")}}
	refused := strings.Fields(`localhost 127.0.0.1 127.9.9.9 ::1 ::ffff:127.0.0.1 0.0.0.0 0.1.2.3 :: 169.254.169.254
		fe80::1%eth0 fd00:ec2::254 224.0.0.1`)
	own, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range own {
		refused = append(refused, a.(*net.IPNet).IP.String())
	}
	for _, host := range refused {
		if e.CheckHost(host, "1") == nil {
			t.Errorf("%s is allowed", host)
		}
	}
	for host, port := range map[string]string{"localhost": "2", "127.0.0.1": "2", "203.0.113.77": "1", "example": "1"} {
		if err := e.CheckHost(host, port); err != nil {
			t.Errorf("%s: %v", host, err)
		}
	}
}

func TestLocalFiles(t *testing.T) {
	for _, tt := range []struct {
		dir, file string
		allowed   bool
	}{
		{"", "/etc/links/a.pem", false},
		{"", "a.pem", false},
		{"/etc/links", "/etc/links/team/a.pem", true},
		{"/etc/links", "/etc/links2/a.pem", false},
		{"/etc/links", "/etc/links/../a.pem", false},
		{"/etc/links", "/etc/links/team/../a.pem", false},
		{"/etc/links", "a.pem", false},
	} {
		d := Dialer{Network: machine.OS.Network, Exempt: Exemptions{CertificateDir: tt.dir}}.
			For(parameter.Author{User: "ann"})
		for _, option := range []string{"cacertfile", "certfile", "keyfile"} {
			_, err := d.Open(t.Context(), []string{"amqps://127.0.0.1:1?" + option + "=" + tt.file}, "/", "test")
			if passed := strings.Contains(err.Error(), "is local to the node"); passed != tt.allowed {
				t.Errorf("%s=%s with the folder %q: %v", option, tt.file, tt.dir, err)
			}
		}
	}
}
