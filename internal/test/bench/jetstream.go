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
	path, err := findProgram(program)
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

// findProgram returns the absolute path of a yardstick's program, which runs in a folder of its own.
func findProgram(program string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("%w: no %s; `make bench` fetches the program, and a flag names it", errAbsent, program)
	}
	return filepath.Abs(path)
}
