package config

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
)

// ClientTLS holds the options for connections that the broker makes. The zero value verifies the server against the
// system's authorities.
type ClientTLS struct {
	TLS               // CAFile: for the server's certificate; CertFile: the broker's own. VerifyPeer is not used
	SkipVerify bool   // accept any certificate
	ServerName string // expected in the certificate; "": the host; or AnyName
}

// AnyName is the ServerName that turns the check of the name off, as in Erlang's server_name_indication.
const AnyName = "disable"

// Open reads the files and returns the configuration for a TLS client.
func (t ClientTLS) Open() (*tls.Config, error) {
	c := &tls.Config{InsecureSkipVerify: t.SkipVerify, ServerName: t.ServerName,
		MinVersion: t.MinVersion, MaxVersion: t.MaxVersion}
	if t.CAFile != "" {
		var err error
		c.RootCAs, err = ReadAuthorities(t.CAFile)
		if err != nil {
			return nil, fmt.Errorf("load the authorities: %w", err)
		}
	}
	if t.CertFile != "" {
		cert, err := t.Certificate()
		if err != nil {
			return nil, fmt.Errorf("load the client certificate: %w", err)
		}
		c.Certificates = []tls.Certificate{cert}
	}
	if t.ServerName == AnyName {
		c.ServerName, c.InsecureSkipVerify = "", true // crypto/tls cannot verify a chain without a name
		if !t.SkipVerify {
			c.VerifyConnection = VerifyChain(c.RootCAs, x509.ExtKeyUsageServerAuth)
		}
	}
	return c, nil
}

// ReadAuthorities reads a PEM file with at least one certificate.
func ReadAuthorities(path string) (*x509.CertPool, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s holds no certificate", path)
	}
	return pool, nil
}

// VerifyChain returns a function for tls.Config.VerifyConnection that checks the signer and the usage of the other
// end's certificate, but not the names in it. With nil roots the system's authorities count.
func VerifyChain(roots *x509.CertPool, usage x509.ExtKeyUsage) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return errors.New("the other end shows no certificate")
		}
		o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{usage}}
		for _, c := range s.PeerCertificates[1:] {
			o.Intermediates.AddCert(c)
		}
		_, err := s.PeerCertificates[0].Verify(o)
		return err
	}
}

// serverTrust returns the settings below prefix that say how the server called whom is verified.
func serverTrust(prefix, whom string, field func(c *Config, part string) *ClientTLS) []Setting {
	return []Setting{
		{Key: prefix + ".cacertfile",
			Doc: "PEM file with the authorities for the certificate of " + whom + ". Default: the system's " +
				"authorities.",
			Set: textOf(func(c *Config, part string) *string { return &field(c, part).CAFile })},
		{Key: prefix + ".verify",
			Doc: "`verify_none` accepts any certificate. Default: `verify_peer`.",
			Set: verification(field)},
		{Key: prefix + ".crl_check",
			Doc: "`false` or `best_effort`: revocation lists are not supported.",
			Set: OneOf(func(*Config, string) {}, "false", "best_effort")},
		{Key: prefix + ".hostname_verification",
			Doc: "`wildcard` or `none`. Both values check the name in the certificate, and allow a wildcard in the " +
				"name.",
			Set: OneOf(func(*Config, string) {}, "wildcard", "none")},
		{Key: prefix + ".depth",
			Doc: "Accepted for compatibility with RabbitMQ. The chain may have any length.",
			Set: Limit(0, 255, func(*Config) *int { return new(int) })},
	}
}

func verification(field func(c *Config, part string) *ClientTLS) setter {
	return func(c *Config, part, value string) error {
		return OneOf(func(c *Config, v string) { field(c, part).SkipVerify = v == "verify_none" },
			"verify_none", "verify_peer")(c, part, value)
	}
}

// clientTLSOptions returns serverTrust's settings, and those for a client certificate, versions and the server's name.
func clientTLSOptions(prefix, whom string, field func(c *Config, part string) *ClientTLS) []Setting {
	of := func(c *Config) *ClientTLS { return field(c, "") }
	return append(serverTrust(prefix, whom, field), []Setting{
		{Key: prefix + ".sni",
			Doc: "Name that the certificate must have. `disable` accepts any name. " +
				"If unset or `none`: the name by which " + whom +
				" is reached.",
			// RabbitMQ treats none as unset, and so checks the name.
			Set: Synonym("none", "", Text(func(c *Config) *string { return &of(c).ServerName }))},
		{Key: prefix + ".certfile",
			Doc: "PEM file with the broker's client certificate, if " + whom + " asks for one.",
			Set: Text(func(c *Config) *string { return &of(c).CertFile })},
		{Key: prefix + ".keyfile",
			Doc: "PEM file with the private key of the client certificate.",
			Set: Text(func(c *Config) *string { return &of(c).KeyFile })},
		{Key: prefix + ".password", Secret: true,
			Doc: "Password of the private key, if the key is encrypted.",
			Set: Text(func(c *Config) *string { return &of(c).Password })},
		{Key: prefix + ".versions.$n",
			Doc: "Allowed TLS versions, `tlsv1.2` or `tlsv1.3`. Default: both.",
			Set: tlsVersion(func(c *Config) *TLS { return &of(c).TLS })},
	}...)
}
