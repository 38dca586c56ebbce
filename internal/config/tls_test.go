package config

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/youmark/pkcs8"
)

//go:generate go run ../../testdata/tls/generate.go -dir ../../testdata/tls

const certs = "../../testdata/tls/"

// shake connects a client to a listener of t through a pipe and returns the server's error of the handshake.
func shake(t TLS, client *tls.Config) error {
	server, err := t.Open()
	if err != nil {
		return err
	}
	a, b := net.Pipe()
	done := make(chan struct{})
	defer func() {
		a.Close()
		<-done
	}()
	go func() {
		defer close(done)
		c := tls.Client(b, client)
		c.Handshake() // only the server's result counts
		c.Read(make([]byte, 1))
		b.Close()
	}()
	return tls.Server(a, server).Handshake()
}

func TestTLSOpen(t *testing.T) {
	own, err := tls.LoadX509KeyPair(certs+"client_cert.pem", certs+"client_key.pem")
	if err != nil {
		t.Fatal(err)
	}
	with := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{own}}
	// a certificate that is not valid for clients
	foreign, err := tls.LoadX509KeyPair(certs+"server_cert.pem", certs+"server_key.pem")
	if err != nil {
		t.Fatal(err)
	}
	wrong := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{foreign}}
	without := &tls.Config{InsecureSkipVerify: true}
	old := &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}

	for _, tt := range []struct {
		name   string
		change func(*TLS)
		client *tls.Config
		want   string // part of the error; "" means none
	}{
		{"no certificate asked for", func(s *TLS) { s.VerifyPeer = false }, without, ""},
		{"none is given and none needed", func(s *TLS) {}, without, ""},
		{"none is given and one needed", func(s *TLS) { s.RequirePeerCert = true },
			without, "didn't provide a certificate"},
		{"one is given", func(s *TLS) { s.RequirePeerCert = true }, with, ""},
		{"one is given for another purpose", func(s *TLS) {}, wrong, "incompatible key usage"},
		{"no intermediates, none allowed", func(s *TLS) { s.Depth = 0 }, with, ""},
		{"a chain deeper than allowed", func(s *TLS) { s.Depth = -1 }, with, "deeper than"},
		{"an old version", func(s *TLS) {}, old, "unsupported versions"},
		{"no key", func(s *TLS) { s.KeyFile = "" }, with, "load the server's certificate"},
		{"no authorities", func(s *TLS) { s.CAFile = "none" }, with, "load the clients' authorities"},
		{"authorities without a certificate", func(s *TLS) { s.CAFile = certs + "ca_key.pem" },
			with, "holds no certificate"},
	} {
		s := Default().TLS
		s.CAFile, s.CertFile, s.KeyFile = certs+"ca_cert.pem", certs+"server_cert.pem", certs+"server_key.pem"
		s.VerifyPeer = true
		tt.change(&s)
		err := shake(s, tt.client)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
		}
	}
}

// TestEncryptedKey checks that keys encrypted by OpenSSL, in its new and in its old format, can be decrypted with their
// password only.
func TestEncryptedKey(t *testing.T) {
	text, err := os.ReadFile(certs + "server_key.pem")
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	der, err := pkcs8.MarshalPrivateKey(key, []byte("secret"), nil)
	if err != nil {
		t.Fatal(err)
	}
	//lint:ignore SA1019 a key of the old kind is what is tested
	old, err := x509.EncryptPEMBlock(rand.Reader, "PRIVATE KEY", block.Bytes, []byte("secret"), x509.PEMCipherAES128)
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string]*pem.Block{
		"new":   {Type: "ENCRYPTED PRIVATE KEY", Bytes: der},
		"old":   old,
		"plain": block,
	} {
		key := filepath.Join(t.TempDir(), "key.pem")
		s := TLS{CertFile: certs + "server_cert.pem", KeyFile: key, Password: "secret"}
		if err := os.WriteFile(s.KeyFile, pem.EncodeToMemory(b), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Open(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		s.Password = "wrong"
		if _, err := s.Open(); (err == nil) != (name == "plain") {
			t.Errorf("%s with a wrong password: %v", name, err)
		}
	}
}
