package link

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/warrenmq/warren/internal/definitions/parameter"
)

// A link runs on the node, where it could reach services that trust their own machine, and read the node's keys. A link
// that has a parameter.Author may do neither, except as the Exemptions allow.

// Exemptions are the resources of the node that links with an author may use.
type Exemptions struct {
	Addresses      []netip.AddrPort
	CertificateDir string // "": none
}

// For returns a Dialer for the links of an author.
func (d Dialer) For(author parameter.Author) Dialer {
	d.author = author
	return d
}

// Restricted reports whether d is for links with an author.
func (d *Dialer) Restricted() bool { return !d.author.IsZero() }

// DialTCP opens a socket for a link. It checks each address after the name is resolved, so a name cannot hide a local
// address, not even by changing.
func (d *Dialer) DialTCP(ctx context.Context, address string) (net.Conn, error) {
	var options net.Dialer
	if d.Restricted() {
		options.Control = func(_, address string, _ syscall.RawConn) error {
			to, err := netip.ParseAddrPort(address)
			if err != nil {
				return err
			}
			return d.Exempt.checkAddress(to)
		}
	}
	return d.Network.Dial(ctx, options, address)
}

// CheckHost returns an error if a link with an author would be refused at the dial. It resolves no names, and so knows
// only about addresses and localhost.
func (e Exemptions) CheckHost(host, port string) error {
	if strings.EqualFold(host, "localhost") {
		if e.CheckHost("::1", port) == nil {
			return nil
		}
		host = "127.0.0.1"
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return nil
	}
	number, _ := strconv.ParseUint(port, 10, 16)
	return e.checkAddress(netip.AddrPortFrom(addr, uint16(number)))
}

// metadataServices are the addresses at which clouds give out a machine's credentials, apart from link-local ones.
var metadataServices = []netip.Addr{netip.MustParseAddr("fd00:ec2::254"), netip.MustParseAddr("100.100.100.200")}

var thisNetwork = netip.MustParsePrefix("0.0.0.0/8")

func (e Exemptions) checkAddress(to netip.AddrPort) error {
	addr := to.Addr().Unmap().WithZone("")
	if slices.Contains(e.Addresses, netip.AddrPortFrom(addr, to.Port())) {
		return nil
	}
	own, err := isOwn(addr)
	if err != nil {
		return err
	}
	if own || !addr.IsGlobalUnicast() || thisNetwork.Contains(addr) || slices.Contains(metadataServices, addr) {
		return fmt.Errorf("%s is local to the node, and only an administrator's links may connect there; "+
			"a URI without a host leads to this broker", addr)
	}
	return nil
}

// isOwn reports whether one of the machine's interfaces has the address.
func isOwn(addr netip.Addr) (bool, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return false, fmt.Errorf("list the node's addresses: %w", err)
	}
	return slices.ContainsFunc(all, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(addr.AsSlice())
	}), nil
}

// CheckFiles returns an error if u names a file that a link with an author may not read. It does not touch the files,
// so the error does not tell whether they exist.
func (e Exemptions) CheckFiles(u *URI) error {
	for _, name := range []string{u.CAFile, u.CertFile, u.KeyFile} {
		if name == "" {
			continue
		}
		// A name that is not clean could leave the folder by ".." behind a symbolic link.
		below, err := filepath.Rel(e.CertificateDir, name)
		if e.CertificateDir == "" || err != nil || !filepath.IsLocal(below) || name != filepath.Clean(name) {
			return fmt.Errorf("%s is not in warren.links.certificate_dir, and only an administrator's links may read "+
				"other files", name)
		}
	}
	return nil
}
