package connection

import (
	"crypto/tls"
	"strings"
	"time"
)

// Security describes a connection's TLS parameters with RabbitMQ's names. All fields are "" without TLS, and the last
// three also without a client certificate.
type Security struct {
	Protocol, KeyExchange, Cipher, Hash string
	Issuer, Subject, Validity           string
}

// Security returns the connection's TLS parameters.
func (i *Info) Security() (s Security) {
	t := i.TLS
	if t == nil {
		return s
	}
	// A name such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 consists of three parts.
	name := strings.ToLower(strings.TrimPrefix(tls.CipherSuiteName(t.CipherSuite), "TLS_"))
	exchange, cipher, ok := strings.Cut(name, "_with_")
	if !ok { // in TLS 1.3 the suite does not determine the key exchange
		exchange, cipher = "any", name
	}
	s.Protocol = strings.ToLower(strings.Replace(tls.VersionName(t.Version), "TLS ", "tlsv", 1))
	s.KeyExchange, s.Hash = exchange, cipher[strings.LastIndexByte(cipher, '_')+1:]
	s.Cipher = strings.TrimSuffix(cipher, "_"+s.Hash)
	if len(t.PeerCertificates) > 0 {
		c := t.PeerCertificates[0]
		s.Issuer, s.Subject = c.Issuer.String(), c.Subject.String()
		s.Validity = c.NotBefore.UTC().Format(time.RFC3339) + " - " + c.NotAfter.UTC().Format(time.RFC3339)
	}
	return s
}
