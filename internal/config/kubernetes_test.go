package config

import (
	"os"
	"path/filepath"
	"testing"
)

// TestKubernetes checks that the address of Kubernetes can be set in all of RabbitMQ's ways.
func TestKubernetes(t *testing.T) {
	const server, ca = "https://kubernetes.default.svc.cluster.local:443", account + "ca.crt"
	const key = "cluster_formation.k8s."
	for _, tt := range []struct{ name, file, text, env, want string }{
		{"nothing", "f.conf", "", "", server + " rabbitmq " + ca},
		{"lines", "f.conf", key + "host = api\n" + key + "port = 6443\n", "", "https://api:6443 rabbitmq " + ca},
		{"two authorities", "f.conf", key + "tls.cacertfile = b\n" + key + "cert_path = a\n", "",
			server + " rabbitmq b"},
		{"variables win", "f.conf", key + "service_name = x\n", "K8S_SERVICE_NAME=mq", server + " mq " + ca},
		{"variable of a service that is called k8s", "f.conf", "",
			"K8S_PORT=tcp://10.0.0.1:80", server + " rabbitmq " + ca},
		{"terms", "f.config",
			`[{rabbit, [{cluster_formation, [{peer_discovery_k8s, [{k8s_host, "api"}, {k8s_scheme, "http"}]}]}]}].`, "",
			"http://api:443 rabbitmq " + ca},
	} {
		file := filepath.Join(t.TempDir(), tt.file)
		if err := os.WriteFile(file, []byte(tt.text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, _, err := Sources{Files: []string{file}, Env: []string{tt.env}}.Load()
		if err != nil {
			t.Errorf("%s: %v", tt.name, err)
			continue
		}
		k := &c.Cluster.Pods
		if got := k.URL() + " " + k.Service + " " + k.CA(); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}
