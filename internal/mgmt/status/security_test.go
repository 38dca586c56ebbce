package status

import (
	"crypto/rsa"
	"crypto/x509"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
)

// TestFindings covers the findings for which a running broker would need old or weak certificates.
func TestFindings(t *testing.T) {
	const day, dir = 24 * time.Hour, "../../../testdata/tls/"
	certificate := func(left time.Duration, bits uint) func(*inspection) {
		return func(in *inspection) {
			key := &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), bits-1)}
			in.certificates("it", []*x509.Certificate{{NotAfter: time.Now().Add(left), PublicKey: key}})
		}
	}
	betweenNodes := func(file string) func(*inspection) {
		return func(in *inspection) {
			in.soon = 200 * 365 * day
			in.cfg.Cluster = config.Cluster{Secret: "s", TLS: config.ClusterFileTLS}
			in.cfg.TLS = config.TLS{CertFile: dir + file, KeyFile: dir + "server_key.pem"}
			in.nodes(nil)
		}
	}
	for _, tt := range []struct {
		inspect func(*inspection)
		want    string
	}{
		{certificate(31*day, 2048), "[]"},
		{certificate(29*day, 2048), "expires on"},
		{certificate(-day, 2048), "expired on"},
		{certificate(31*day, 1024), "a key of only 1024 bits"},
		{betweenNodes("server_cert.pem"), "of the links to other nodes expires on 2100-"},
		{betweenNodes("missing.pem"), "the next start has no certificate"},
	} {
		in := &inspection{cfg: config.Default(), soon: 30 * day}
		tt.inspect(in)
		if !strings.Contains(fmt.Sprint(in.findings), tt.want) {
			t.Errorf("got %v, want %s", in.findings, tt.want)
		}
	}
}
