package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/wait"
)

func open(t *testing.T, n node, name string) *Members {
	t.Helper()
	m, err := OpenMembers(n.Net, Metadata{Name: name, Role: "disk"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return m
}

// TestMembers checks that nodes that know one address find each other, are linked, and learn their names.
func TestMembers(t *testing.T) {
	var nodes []node
	var members []*Members
	for i := range 3 {
		nodes = append(nodes, start(t, nil))
		members = append(members, open(t, nodes[i], fmt.Sprint("rabbit@", i)))
	}
	seed := nodes[0].Addr().String()
	for i, m := range members[1:] {
		if err := m.Join(t.Context(), []string{nodes[i+1].Addr().String(), seed}); err != nil {
			t.Fatal(err)
		}
	}
	for i, m := range members {
		wait.Until(t, "all nodes are members", func() bool { return len(m.All()) == 3 })
		var linked []ID
		for range 2 {
			e := <-nodes[i].events
			if e.what != "linked" {
				t.Fatalf("%s: %v", e.what, e.why)
			}
			linked = append(linked, e.from)
		}
		for _, other := range nodes {
			if other.Net != nodes[i].Net && !slices.Contains(linked, other.Self().Node) {
				t.Errorf("node %d has no link with %s", i, other.Self().Node)
			}
		}
	}
	if !slices.ContainsFunc(members[0].All(), func(m Member) bool {
		return m.ID == nodes[2].Self().Node && m.Name == "rabbit@2" && m.Role == "disk"
	}) {
		t.Errorf("the members are %+v", members[0].All())
	}
	if err := members[1].Leave(); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the node has left", func() bool { return len(members[0].All()) == 2 })
}

func TestJoinIsRefused(t *testing.T) {
	a, b := start(t, nil), start(t, func(o *Options) { o.Keys.Secret = "some other secret" })
	open(t, a, "a")
	m := open(t, b, "b")
	if err := m.Join(t.Context(), []string{a.Addr().String()}); err == nil ||
		!strings.Contains(err.Error(), "join secrets") {
		t.Errorf("with another secret: %v", err)
	}
	if err := m.Join(t.Context(), []string{b.Addr().String()}); err == nil ||
		!strings.Contains(err.Error(), "no other node") {
		t.Errorf("with its own address alone: %v", err)
	}
}

// names is a Resolver with a fixed table.
type names map[string][]string

func (n names) LookupHost(_ context.Context, host string) ([]string, error) {
	if n[host] == nil {
		return nil, errors.New("no such host")
	}
	return slices.Clone(n[host]), nil
}

func (n names) LookupSRV(_ context.Context, service, proto, name string) (string, []*net.SRV, error) {
	var found []*net.SRV
	for i, target := range n[name] {
		found = append(found, &net.SRV{Target: target, Port: uint16(1000 + i)})
	}
	return "", found, nil
}

func (n names) LookupAddr(_ context.Context, ip string) ([]string, error) {
	if ip == "10.0.0.9" {
		return nil, &net.DNSError{Err: "server misbehaving", IsTemporary: true}
	}
	if n[ip] == nil {
		return nil, &net.DNSError{Err: "no such host", IsNotFound: true}
	}
	return n[ip], nil
}

func TestFirstOf(t *testing.T) {
	known := names{
		"10.0.0.1": {"mq-1.nodes.shop.svc.cluster.local."},
		"10.0.0.2": {"10-0-0-2.web.shop.svc.cluster.local.", "mq-0.nodes.shop.svc.cluster.local."},
		"10.0.0.3": {"10-0-0-3.web.shop.svc.cluster.local."}, "10.0.0.4": {"mq-4.example.org."},
		"10.0.0.5": {"mq-0.web.shop.svc.cluster.local.", "mq-0.nodes.shop.svc.cluster.local."},
		"fd00::5":  {"mq-0.nodes.shop.svc.cluster.local."},
	}
	for _, tt := range []struct{ addresses, want string }{
		{"10.0.0.1:25 10.0.0.2:25", "10.0.0.2:25"},
		{"10.0.0.1:25", ""},
		{"10.0.0.3:25 10.0.0.4:25", "10.0.0.3:25"},
		{"10.0.0.1:25 10.0.0.5:25", "10.0.0.5:25"}, // in two services
		{"10.0.0.1:25 10.0.0.5:25 [fd00::5]:25", "10.0.0.5:25"},
		{"[fd00::5]:25", "[fd00::5]:25"},
		{"10.0.0.1:25 10.0.0.9:25", "an error"}, // otherwise two nodes might get different results
	} {
		got, err := FirstOf(t.Context(), known, strings.Fields(tt.addresses), 0)
		if err != nil {
			got = "an error"
		}
		if got != tt.want {
			t.Errorf("of %s: %q, want %q", tt.addresses, got, tt.want)
		}
	}
}

func TestDiscover(t *testing.T) {
	known := names{"brokers": {"10.0.0.2", "10.0.0.1"}, "one": {"10.0.0.1"}, "_warren._tcp.lan": {"one.", "brokers."}}
	for _, tt := range []struct{ entries, want string }{
		{"10.0.0.7", "10.0.0.7:25"},
		{"10.0.0.7:99", "10.0.0.7:99"},
		{"::1 [::1]:99 [::2]", "[::1]:25 [::1]:99 [::2]:25"},
		{"brokers one", "10.0.0.1:25 10.0.0.2:25"},
		{"brokers:99 nobody", "10.0.0.1:99 10.0.0.2:99"},
		{"_warren._tcp.lan", "10.0.0.1:1000 10.0.0.1:1001 10.0.0.2:1001"},
		{"nobody", ""},
	} {
		got, err := Discover(t.Context(), known, strings.Fields(tt.entries), 25)
		if strings.Join(got, " ") != tt.want || (err != nil) != (tt.want == "") {
			t.Errorf("%s: got %v, %v, want %s", tt.entries, got, err, tt.want)
		}
	}
}
