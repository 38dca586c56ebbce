package node

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// certificates are the TLS configurations of the node's listeners. Each can be replaced while clients are connected: a
// handshake uses the one that is current when it begins.
type certificates struct {
	byPrefix sync.Map          // of their settings; the values are *certificate
	sum      [sha256.Size]byte // of the files at the last read, whether or not that succeeded; Node.change guards it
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

func (c *certificate) exists() bool { return c.now.Load() != nil }

// read reads the files that the settings name. The current certificates stay in use until use is called.
func (c *certificates) read(cfg *config.Config) (use func(), err error) {
	c.sum = config.SumFiles(usedTLS(cfg))
	read := map[string]*tls.Config{}
	for _, o := range cfg.TLSOptions() {
		read[o.Prefix] = nil
	}
	for _, o := range usedTLS(cfg) {
		read[o.Prefix], err = o.Open()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", o.Prefix, err)
		}
	}
	return func() {
		for prefix, now := range read {
			c.of(prefix).now.Store(now)
		}
	}, nil
}

// usedTLS returns the options whose files the node needs.
func usedTLS(cfg *config.Config) []config.TLSOptions {
	linksUseFiles := cfg.Cluster.Secret != "" && cfg.Cluster.TLS == config.ClusterFileTLS
	return slices.DeleteFunc(cfg.TLSOptions(), func(o config.TLSOptions) bool {
		return !o.Used && (o.Prefix != "ssl_options" || !linksUseFiles)
	})
}

// replaceCertificates reads the certificates of the listeners and of the links between nodes, and uses them for all
// later handshakes. After an error nothing has changed. n.change is held.
func (n *Node) replaceCertificates(cfg *config.Config) error {
	use, err := n.certificates.read(cfg)
	if err == nil {
		err = n.setClusterKeys(cfg)
	}
	if err == nil {
		use()
	}
	return err
}

// certificatesEvery is the time between two looks at the files of the certificates. Unlike inotify, reading them works
// with the links that Kubernetes and certbot swap, and on network file systems.
const certificatesEvery = 10 * time.Second

// watchCertificates reloads the certificates when their files change. A failure is logged once. It is usually a
// certificate whose key has not been written yet, and then the files change again.
func (n *Node) watchCertificates() {
	for pulse.Sleep(n.stop, pulse.Until(certificatesEvery)) {
		cfg := n.Settings()
		sum := config.SumFiles(usedTLS(cfg))
		if !n.change.TryLock() { // waiting could block a stop that waits for this goroutine
			continue
		}
		if sum != n.certificates.sum && cfg == n.Settings() {
			if err := n.replaceCertificates(cfg); err != nil {
				n.log.Error("certificates not reloaded: the old ones stay in use", "error", err)
			} else {
				n.log.Info("certificates reloaded, because their files have changed")
			}
		}
		n.change.Unlock()
	}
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
