package cluster

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/config"
)

// minSecret is the minimum length in bytes. An attacker who pretends to be a node receives proofs derived from the
// secret, and can test guesses against them offline. So the secret must be impossible to guess.
const minSecret = 16

// Keys are the means by which nodes recognise each other and protect their traffic.
type Keys struct {
	Secret      string // the join secret: the same in the whole cluster, random, at least 16 bytes
	OtherSecret string // accepted from other nodes too, while the secret is being replaced; "": none

	// From SecretTLS or FileTLS. With nil nodes authenticate each other, but the traffic can be read and changed in
	// transit.
	TLS     *tls.Config
	OrPlain bool // do without TLS towards nodes that have none
}

// SetKeys replaces the keys for new connections, and for gossip. After an error the old ones remain.
func (n *Net) SetKeys(k Keys) error {
	var handshake, gossip [2][]byte
	for i, secret := range []string{k.Secret, k.OtherSecret} {
		if i > 0 && secret == "" {
			break
		}
		var err error
		handshake[i], err = key(secret, "greeting")
		if err != nil {
			return err
		}
		gossip[i], _ = key(secret, "gossip") // fails only as the first call does
	}
	g := newHandshaker(n.options.Machine.Network, k)
	g.key, g.other, g.self, g.gate = handshake[0], handshake[1], n.Self, n.options.Gate
	n.handshaker.Store(g)
	// The keyring refuses only keys of a wrong size, and the removal of the one in use.
	n.keyring.AddKey(gossip[0])
	n.keyring.UseKey(gossip[0])
	if gossip[1] != nil {
		n.keyring.AddKey(gossip[1])
	}
	for _, old := range slices.Clone(n.keyring.GetKeys()) {
		if !bytes.Equal(old, gossip[0]) && !bytes.Equal(old, gossip[1]) {
			n.keyring.RemoveKey(old)
		}
	}
	return nil
}

// IsPlain reports whether there is a link without TLS to a node.
func (n *Net) IsPlain(node ID) bool {
	l := n.linked(node)
	return l != nil && rawConnOf(l.conn) == nil
}

// key derives the key for one use of the secret. Keys for different uses reveal nothing about each other.
func key(secret, use string) ([]byte, error) {
	if len(secret) < minSecret {
		return nil, fmt.Errorf("warren.cluster_secret has %d bytes: it must have at least %d, and be random",
			len(secret), minSecret)
	}
	return hkdf.Key(sha256.New, []byte(secret), nil, "warren "+use, sha256.Size)
}

// SecretTLS returns the configuration for TLS between nodes that only have the join secret. The certificate is made for
// this process, and is not verified. The proof of the secret that follows includes the TLS session, and so rules out a
// man in the middle.
func SecretTLS() (*tls.Config, error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make a key for TLS between nodes: %w", err)
	}
	template := x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, &private.PublicKey, private)
	if err != nil {
		return nil, fmt.Errorf("make a certificate for TLS between nodes: %w", err)
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		Certificates:       []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		InsecureSkipVerify: true, // see above
	}, nil
}

// FileTLS returns the configuration for mutual TLS with certificates from files. Both ends must present a certificate
// signed by an authority in t.CAFile. Names in certificates are ignored, since nodes are identified by their ID.
func FileTLS(t config.TLS) (*tls.Config, error) {
	own, err := t.Certificate()
	if err != nil {
		return nil, fmt.Errorf("read the certificate for TLS between nodes: %w", err)
	}
	roots, err := config.ReadAuthorities(t.CAFile)
	if err != nil {
		return nil, fmt.Errorf("read the authorities for TLS between nodes: %w", err)
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		Certificates:       []tls.Certificate{own},
		ClientAuth:         tls.RequireAnyClientCert,
		InsecureSkipVerify: true, // names only; VerifyConnection checks the rest
		VerifyConnection:   config.VerifyChain(roots, x509.ExtKeyUsageAny),
	}, nil
}
