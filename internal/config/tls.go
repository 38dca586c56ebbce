package config

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/warrenmq/warren/internal/config/keyfile"
)

// TLS holds the options named ssl_options.
type TLS struct {
	CAFile          string   // PEM, authorities for client certificates
	CertFile        string   // PEM, the server's certificate, then its chain
	KeyFile         string   // PEM
	Password        string   // of KeyFile, if it is encrypted
	VerifyPeer      bool     // request and verify client certificates
	RequirePeerCert bool     // with VerifyPeer: require a certificate
	Depth           int      // maximum number of intermediate certificates in a client's chain
	MinVersion      uint16   // as in crypto/tls
	MaxVersion      uint16   // as in crypto/tls
	Ciphers         []uint16 // for TLS 1.2, as in crypto/tls; nil: its default

	unknown []string // configured ciphers that are not supported
}

// Open reads the files and returns the configuration for a TLS listener.
func (t TLS) Open() (*tls.Config, error) {
	cert, err := t.Certificate()
	if err != nil {
		return nil, fmt.Errorf("load the server's certificate: %w", err)
	}
	c := &tls.Config{
		Certificates: []tls.Certificate{cert},
		MinVersion:   t.MinVersion,
		MaxVersion:   t.MaxVersion,
		CipherSuites: t.Ciphers,
	}
	if !t.VerifyPeer {
		return c, nil
	}
	c.ClientCAs, err = ReadAuthorities(t.CAFile)
	if err != nil {
		return nil, fmt.Errorf("load the clients' authorities: %w", err)
	}
	c.ClientAuth = tls.VerifyClientCertIfGiven
	if t.RequirePeerCert {
		c.ClientAuth = tls.RequireAndVerifyClientCert
	}
	c.VerifyConnection = func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return nil
		}
		for _, chain := range s.VerifiedChains {
			if len(chain)-2 <= t.Depth { // without the client's and the authority's certificate
				return nil
			}
		}
		return errors.New("the client's certificate chain is deeper than ssl_options.depth")
	}
	return c, nil
}

// Certificate reads CertFile and KeyFile, and decrypts the key if necessary.
func (t TLS) Certificate() (tls.Certificate, error) {
	cert, err := os.ReadFile(t.CertFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := os.ReadFile(t.KeyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := keyfile.Pair(cert, key, t.Password)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", t.KeyFile, err)
	}
	return pair, nil
}

// tlsVersion extends the range of versions to include value.
func tlsVersion(field func(*Config) *TLS) setter {
	return func(c *Config, _, value string) error {
		v, ok := map[string]uint16{"tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}[value]
		if value == "tlsv1.1" || value == "tlsv1" {
			return noEffect{"it is broken, and not spoken here: " + value}
		}
		if !ok {
			return ignoredValue{fmt.Errorf("%q is not one of tlsv1.2, tlsv1.3", value)}
		}
		t := field(c)
		if t.MinVersion == 0 || v < t.MinVersion {
			t.MinVersion = v
		}
		t.MaxVersion = max(v, t.MaxVersion)
		return nil
	}
}

// cipher adds a cipher suite, by its IANA name or OpenSSL's. OpenSSL's name omits the words TLS, WITH and CBC, and has
// AES128 for AES_128.
func cipher(field func(*Config) *TLS) setter {
	// For CHACHA20_POLY1305 OpenSSL's name omits the hash as well.
	plain := strings.NewReplacer("TLS_", "", "WITH_", "", "CBC_", "", "_", "", "-", "", "SHA256", "")
	return func(c *Config, _, value string) error {
		t := field(c)
		for _, s := range tls.CipherSuites() {
			if plain.Replace(s.Name) == plain.Replace(value) {
				t.Ciphers = append(t.Ciphers, s.ID)
				return nil
			}
		}
		t.unknown = append(t.unknown, value)
		return noEffect{"there is no cipher suite " + value + " here"}
	}
}

// TLSOptions are the options for TLS of some listeners.
type TLSOptions struct {
	Prefix string // of their settings
	Used   bool   // such a listener is configured
	TLS
}

// TLSOptions returns the options of all listeners for clients, operators and monitoring.
func (c *Config) TLSOptions() []TLSOptions {
	list := []TLSOptions{
		{"ssl_options", c.HasTLS(), c.TLS},
		{"management.ssl", c.Management.TLSPort != "", c.Management.TLS},
		{"prometheus.ssl", c.Prometheus.TLSPort != "", c.Prometheus.TLS},
	}
	for _, p := range WebProtocols() {
		w := p.field(c)
		list = append(list, TLSOptions{p.Prefix + ".ssl", w.TLSPort != "", w.TLS})
	}
	return list
}

// SumFiles returns a checksum of the certificates, keys and authorities that the options name. An unreadable file
// counts as empty.
func SumFiles(options []TLSOptions) [sha256.Size]byte {
	h := sha256.New()
	for _, o := range options {
		for _, name := range []string{o.CertFile, o.KeyFile, o.CAFile} {
			text, _ := os.ReadFile(name)
			h.Write(text)
		}
	}
	return [sha256.Size]byte(h.Sum(nil))
}
