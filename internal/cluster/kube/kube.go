// Package kube is an API server of Kubernetes for tests, which knows the pods of one service and nothing else.
// Tests of internal/cluster ask it, and so do brokers that internal/test/crash starts.
package kube

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// The one service, and what a pod's token is.
const (
	Namespace = "shop"
	Service   = "rabbitmq-nodes"
	token     = "a pod's token"
)

// A Server speaks HTTPS at 127.0.0.1.
type Server struct {
	URL    *url.URL
	Folder string // with token, namespace and ca.crt, as a pod finds them

	mu    sync.Mutex // guards the fields below
	pods  []pod
	fault int
	asked int
}

type pod struct {
	name, ip string
	ready    bool
}

// New returns a server without pods, which ends with the test.
func New(t testing.TB) *Server {
	s := &Server{Folder: t.TempDir()}
	web := httptest.NewTLSServer(http.HandlerFunc(s.serve))
	t.Cleanup(web.Close)
	s.URL, _ = url.Parse(web.URL) // which httptest has made
	for name, data := range map[string][]byte{
		"token":     []byte(token + "\n"),
		"namespace": []byte(Namespace),
		"ca.crt":    pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}),
	} {
		if err := os.WriteFile(filepath.Join(s.Folder, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// Settings returns the lines that have a broker ask this server.
func (s *Server) Settings() string {
	lines := []string{
		"host = " + s.URL.Hostname(), "port = " + s.URL.Port(), "token_path = " + filepath.Join(s.Folder, "token"),
		"cert_path = " + filepath.Join(s.Folder, "ca.crt"), "namespace_path = " + filepath.Join(s.Folder, "namespace"),
	}
	return "cluster_formation.k8s." + strings.Join(lines, "\ncluster_formation.k8s.") + "\n"
}

// Run says that a pod is somewhere from now on.
func (s *Server) Run(name, ip string, ready bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, p := range s.pods {
		if p.name == name {
			s.pods[i] = pod{name, ip, ready}
			return
		}
	}
	s.pods = append(s.pods, pod{name, ip, ready})
}

// End says that a pod is nowhere any more.
func (s *Server) End(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pods = slices.DeleteFunc(s.pods, func(p pod) bool { return p.name == name })
}

// Asked returns how many questions have come.
func (s *Server) Asked() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked
}

// Fail has all questions answered with a status; 0 ends that.
func (s *Server) Fail(status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = status
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked++
	status := s.fault
	switch {
	case status != 0:
	case r.Header.Get("Authorization") != "Bearer "+token:
		status = http.StatusUnauthorized
	case r.Method != http.MethodGet || r.URL.Path != "/api/v1/namespaces/"+Namespace+"/endpoints/"+Service:
		status = http.StatusNotFound
	}
	if status != 0 {
		w.WriteHeader(status)
		message := "no " + Service + " for you"
		json.NewEncoder(w).Encode(map[string]any{"kind": "Status", "code": status, "message": message})
		return
	}
	subset := map[string]any{"ports": []any{map[string]any{"port": 4369, "protocol": "TCP"}}}
	for _, p := range s.pods {
		list := "notReadyAddresses"
		if p.ready {
			list = "addresses"
		}
		all, _ := subset[list].([]any)
		target := map[string]any{"kind": "Pod", "name": p.name}
		subset[list] = append(all, map[string]any{"ip": p.ip, "targetRef": target})
	}
	endpoints := map[string]any{"kind": "Endpoints", "apiVersion": "v1"}
	if len(s.pods) > 0 {
		endpoints["subsets"] = []any{subset}
	}
	json.NewEncoder(w).Encode(endpoints)
}
