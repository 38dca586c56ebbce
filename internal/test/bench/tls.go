package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
)

// Files in testdata/tls.
const (
	authority  = "ca_cert.pem"
	serverCert = "server_cert.pem"
	serverKey  = "server_key.pem"
)

// findCertificates sets the fields for TLS, with the certificates of the tests.
func (b *broker) findCertificates() error {
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	b.certs = filepath.Join(root, "testdata", "tls")
	pem, err := os.ReadFile(filepath.Join(b.certs, authority))
	if err != nil {
		return err
	}
	b.trust = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	if !b.trust.RootCAs.AppendCertsFromPEM(pem) {
		return fmt.Errorf("%s has no certificate", authority)
	}
	return nil
}
