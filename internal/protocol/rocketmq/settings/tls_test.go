package settings

import (
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

// The node reads the certificate only if HasTLS is true.
func TestPlainPortUsesTheCertificate(t *testing.T) {
	c := config.Default()
	check := func(want bool) {
		t.Helper()
		if c.HasTLS() != want {
			t.Errorf("HasTLS is %v", !want)
		}
	}
	c.TLS.CertFile, c.TLS.KeyFile = "c", "k"
	check(false)
	c.PortsOf("rocketmq").Listeners = []config.Listener{{Addr: ":9876"}}
	check(true)
	c.TLS.KeyFile = ""
	check(false)
}
