package node

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/config"
)

// certificates are the TLS configurations of the node's listeners. Each can be replaced while clients are connected: a
// handshake uses the one that is current when it begins.
type certificates struct {
	byPrefix sync.Map // of their settings; the values are *certificate
}

// of returns the certificate whose settings have a prefix.
func (c *certificates) of(prefix string) *certificate {
	found, _ := c.byPrefix.LoadOrStore(prefix, new(certificate))
	return found.(*certificate)
}

type certificate struct{ now atomic.Pointer[tls.Config] }

// config returns the configuration for a listener, which looks up the current one for each handshake.
func (c *certificate) config() *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return c.now.Load(), nil }}
}

// read reads the files that the settings name. The current certificates stay in use until use is called.
func (c *certificates) read(cfg *config.Config) (use func(), err error) {
	linksUseFiles := cfg.Cluster.Secret != "" && cfg.Cluster.TLS == config.ClusterFileTLS
	read := map[string]*tls.Config{}
	for _, o := range cfg.TLSOptions() {
		read[o.Prefix] = nil
		if o.Used || o.Prefix == "ssl_options" && linksUseFiles { // for chains: the links have their own copy
			read[o.Prefix], err = o.Open()
			if err != nil {
				return nil, fmt.Errorf("%s: %w", o.Prefix, err)
			}
		}
	}
	return func() {
		for prefix, now := range read {
			c.of(prefix).now.Store(now)
		}
	}, nil
}

// chain returns the certificates that are shown to clients, the node's own first.
func (c *certificate) chain() (out []*x509.Certificate) {
	now := c.now.Load()
	if now == nil || len(now.Certificates) == 0 {
		return nil
	}
	for _, der := range now.Certificates[0].Certificate {
		if cert, err := x509.ParseCertificate(der); err == nil {
			out = append(out, cert)
		}
	}
	return out
}

// chains returns the chains that are in use, by the prefix of their settings.
func (c *certificates) chains() map[string][]*x509.Certificate {
	all := map[string][]*x509.Certificate{}
	for prefix, of := range c.byPrefix.Range {
		if chain := of.(*certificate).chain(); chain != nil {
			all[prefix.(string)] = chain
		}
	}
	return all
}
