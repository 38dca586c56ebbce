package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// newJetStream prepares a cluster of the program nats-server. The first half of addrs is for clients, and the second
// half for the other nodes. The settings are the defaults, so the nodes use no TLS and confirm without a sync.
func newJetStream(program, dir string, addrs []string) (*broker, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return nil, fmt.Errorf("%w: no %s; `make bench` builds the program, and -nats names it", errAbsent, program)
	}
	path, err = filepath.Abs(path) // it runs in dir
	if err != nil {
		return nil, err
	}
	clients, routes := addrs[:clusterNodes], addrs[clusterNodes:]
	return newCluster(&broker{name: jetStreamName, slow: 1}, dir, func(i int, dir string) *broker {
		b := &broker{name: jetStreamName, dir: dir, addr: clients[i]}
		conf := filepath.Join(dir, "nats.conf")
		settings := fmt.Sprintf("server_name: %[1]q\nlisten: %[1]q\njetstream {store_dir: %q}\n"+
			"cluster {name: bench, listen: %q, routes: [\"nats://%s\"]}\n",
			b.addr, dir, routes[i], strings.Join(routes, `", "nats://`))
		b.prepare = func() error { return os.WriteFile(conf, []byte(settings), 0o644) }
		b.command = func() *exec.Cmd { return exec.Command(path, "--config", conf) }
		return b
	}), nil
}
