package config

import (
	"errors"
	"net/netip"
	"path/filepath"
)

// Links lists the resources of the node that the shovels and upstreams of users without the tag administrator may use.
type Links struct {
	Addresses      []netip.AddrPort
	CertificateDir string // "": none
}

// shovels returns the settings for links. The definitions of shovels are parsed by package shovel.
func shovels() []Setting {
	return []Setting{
		{Key: "warren.shovel.$name", Secret: true,
			Doc: "[Shovel](shovel.md#in-the-settings) that belongs to no vhost: " +
				"the same JSON object as in a shovel's parameter.",
			Set: textOf(func(c *Config, name string) *string {
				return &named(&c.Shovels, name, func(s *Shovel) *string { return &s.Name }, Shovel{}).Definition
			})},
		{Key: "warren.links.local_addresses.$name",
			Doc: "Local address and port, such as `127.0.0.1:15001`, to which the " +
				"[links of policymakers](shovel.md#links-of-policymakers) may connect. " +
				"Do not name the node's own ports.",
			Set: func(c *Config, _, value string) error {
				to, err := netip.ParseAddrPort(value)
				if err != nil {
					return errors.New("an IP address with a port is wanted, such as 127.0.0.1:15001")
				}
				c.Links.Addresses = append(c.Links.Addresses, netip.AddrPortFrom(to.Addr().Unmap(), to.Port()))
				return nil
			}},
		{Key: "warren.links.certificate_dir",
			Doc: "Folder with the certificates and keys that the links of all policymakers may use.",
			Set: func(c *Config, _, value string) error {
				if value != "" && !filepath.IsAbs(value) {
					return errors.New("an absolute path is wanted")
				}
				c.Links.CertificateDir = value
				return nil
			}},
	}
}
