// Package keyfile reads private keys in PEM that may be encrypted. internal/config uses this package for the
// certificates in the settings, and internal/link for the certificates in URIs. The package opens no files.
//
// youmark/pkcs8 decrypts PKCS #8. This package adds the variants that RabbitMQ reads and that library lacks: see
// docs/decisions/0013-own-code-or-a-library.md.
package keyfile

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

// Pair is like tls.X509KeyPair, for a key that may be encrypted with password. The key may stand between other blocks,
// such as certificates. The password of a key that is not encrypted is ignored.
func Pair(certPEM, keyPEM []byte, password string) (tls.Certificate, error) {
	block, rest := pem.Decode(keyPEM)
	for block != nil && !strings.HasSuffix(block.Type, "PRIVATE KEY") {
		block, rest = pem.Decode(rest)
	}
	if block == nil || block.Type != encryptedPKCS8 && block.Headers["DEK-Info"] == "" {
		return tls.X509KeyPair(certPEM, keyPEM)
	}
	if password == "" {
		return tls.Certificate{}, errors.New("the private key is encrypted, and no password is set")
	}
	der, err := decrypt(block, []byte(password))
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("decrypt the private key: %w (if the password is right, convert the key "+
			"with 'openssl pkcs8 -topk8 -v2 aes-256-cbc')", err)
	}
	return tls.X509KeyPair(certPEM, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

const encryptedPKCS8 = "ENCRYPTED PRIVATE KEY"

// decrypt returns the DER of a key in PKCS #8, or of a key with the PEM headers of OpenSSL before version 1.
func decrypt(block *pem.Block, password []byte) ([]byte, error) {
	if block.Type == encryptedPKCS8 {
		return decryptPKCS8(block.Bytes, password)
	}
	//lint:ignore SA1019 the format is weak, but keys that have it are to be read
	return x509.DecryptPEMBlock(block, password)
}
