package cluster

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/cluster/kube"
)

func TestPods(t *testing.T) {
	server := kube.New(t)
	file := func(name string) string { return filepath.Join(server.Folder, name) }
	other := file("other.crt")
	if pem, err := os.ReadFile("../../testdata/tls/ca_cert.pem"); err != nil || os.WriteFile(other, pem, 0o600) != nil {
		t.Fatal("no other authority", err)
	}
	server.Run("rabbitmq-1", "10.0.0.2", false)
	server.Run("rabbitmq-0", "10.0.0.9", true)
	const all = "[{rabbitmq-0 10.0.0.9} {rabbitmq-1 10.0.0.2}]"
	same := func(*Kubernetes) {}
	for _, tt := range []struct {
		name   string
		change func(*Kubernetes)
		status int
		want   string // pods, or part of the error
	}{
		{"all", same, 0, all},
		{"no such service", func(k *Kubernetes) { k.Service = "x" }, 0,
			"404 Not Found to GET /api/v1/namespaces/shop/endp"},
		{"no role", same, http.StatusForbidden, "no rabbitmq-nodes for you (the pod's service account needs a role"},
		{"no token", func(k *Kubernetes) { k.Token = "x" }, 0, "automountServiceAccountToken"},
		{"another authority", func(k *Kubernetes) { k.CA = other }, 0, "unknown authority"},
		{"unchecked", func(k *Kubernetes) { k.CA, k.Insecure = other, true }, 0, all},
		{"nobody there", func(k *Kubernetes) { k.URL = "https://127.0.0.1:1" }, 0, "connection refused"},
	} {
		k := &Kubernetes{URL: server.URL.String(), Service: kube.Service,
			Token: file("token"), Namespace: file("namespace"), CA: file("ca.crt")}
		tt.change(k)
		server.Fail(tt.status)
		pods, err := k.Pods(t.Context())
		got := fmt.Sprint(pods, err)
		if !strings.Contains(got, tt.want) || strings.HasPrefix(tt.want, "[") != (err == nil) {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestFounder(t *testing.T) {
	for _, tt := range []struct {
		pods  string
		first int
		want  string
	}{
		{"", 0, ""},
		{"rabbitmq-0", 0, "rabbitmq-0"},
		{"rabbitmq-0 rabbitmq-1 rabbitmq-10", 0, "rabbitmq-0"},
		{"rabbitmq-1 rabbitmq-2", 0, ""},
		{"rabbitmq-1 rabbitmq-2", 1, "rabbitmq-1"},
		{"blue-0 green-0", 0, ""}, // two sets with one service
		{"rabbitmq-5d8f7c6b9-24567", 0, "rabbitmq-5d8f7c6b9-24567"},
		{"rabbitmq-5d8f7c6b9-24567 rabbitmq-5d8f7c6b9-x2k4v", 0, ""},
	} {
		var pods []Pod
		for name := range strings.FieldsSeq(tt.pods) {
			pods = append(pods, Pod{Name: name})
		}
		if got, ok := Founder(pods, tt.first); got.Name != tt.want || ok != (tt.want != "") {
			t.Errorf("of %q from %d: %v, %v, want %q", tt.pods, tt.first, got, ok, tt.want)
		}
	}
}
