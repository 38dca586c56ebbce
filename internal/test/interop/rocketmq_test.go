package interop

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/program"
)

// runRocketMQ runs Spring's starter with no more rights than its roles give. The listener takes only signed requests,
// and only over TLS.
func runRocketMQ(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	c := javaClient("rocketmq-spring", []string{"tags-in-order", "retry", "transactions"}, "Client.java")
	argv := c.prepare(t)
	data, addr, certificates := t.TempDir(), freeport.Addr(), filepath.Join(root, "testdata", "tls")
	startAt(t, data, freeport.Addr(), "WARREN_MANAGEMENT__TCP__PORT=none",
		"WARREN_ROCKETMQ__LISTENERS__SSL__1="+addr, "WARREN_ROCKETMQ__DEFAULT_USER=none",
		"WARREN_SSL_OPTIONS__CERTFILE="+filepath.Join(certificates, "server_cert.pem"),
		"WARREN_SSL_OPTIONS__KEYFILE="+filepath.Join(certificates, "server_key.pem"))
	const topics = " --topic orders --topic mail --topic steps"
	for _, line := range []string{
		"topic create orders --partitions 4", "topic create mail", "topic create steps",
		"user add shop secret --role producer" + topics,
		"user grant shop --role consumer --group billing --group post --group books" + topics,
		"key add shop --id shop-key --secret shop-secret",
	} {
		must(t, data, program.Mqctl.Path(t), append([]string{"--data", data}, strings.Fields(line)...)...)
	}
	c.run(t, append(argv, addr, "shop-key", "shop-secret")...)
}
