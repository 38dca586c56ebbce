package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
)

// A Resolver is the part of net.Resolver that is needed to find nodes.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
	LookupAddr(ctx context.Context, ip string) ([]string, error)
}

// Discover returns the addresses of nodes for Members.Join, sorted and without duplicates. An entry of the list is an
// address or a host name, with or without a port, or the name of SRV records, which begins with an underscore. A name
// may resolve to any number of nodes. Entries that cannot be resolved are an error only if none can be: a node that has
// not started yet may have no name.
func Discover(ctx context.Context, r Resolver, entries []string, port int) ([]string, error) {
	var found []string
	var faults []error
	for _, entry := range entries {
		addresses, err := discover(ctx, r, entry, strconv.Itoa(port))
		if err != nil {
			faults = append(faults, fmt.Errorf("find nodes by %q: %w", entry, err))
		}
		found = append(found, addresses...)
	}
	if len(found) == 0 {
		return nil, errors.Join(faults...)
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

func discover(ctx context.Context, r Resolver, entry, port string) ([]string, error) {
	if strings.HasPrefix(entry, "_") {
		_, records, err := r.LookupSRV(ctx, "", "", entry)
		if err != nil {
			return nil, err
		}
		var found []string
		for _, s := range records {
			addresses, err := lookup(ctx, r, strings.TrimSuffix(s.Target, "."), strconv.Itoa(int(s.Port)))
			if err != nil {
				return found, err
			}
			found = append(found, addresses...)
		}
		return found, nil
	}
	host := strings.Trim(entry, "[]")
	if h, p, err := net.SplitHostPort(entry); err == nil {
		host, port = h, p
	}
	return lookup(ctx, r, host, port)
}

func lookup(ctx context.Context, r Resolver, host, port string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{net.JoinHostPort(host, port)}, nil
	}
	hosts, err := r.LookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	for i, h := range hosts {
		hosts[i] = net.JoinHostPort(h, port)
	}
	return hosts, nil
}

// FirstOf selects, from the sorted addresses of a host name, the node that may form a cluster. Normally that is the
// first address. But a Kubernetes service gets its addresses one by one. There FirstOf returns the pod that Founder
// selects, or "" if that pod has no address yet. An error means that the name of an address could not be determined
// now.
func FirstOf(ctx context.Context, r Resolver, addresses []string, first int) (string, error) {
	var pods []Pod
	for _, a := range addresses {
		if a[0] == '[' && addresses[0][0] != '[' {
			break // pods with both kinds of addresses have been seen already
		}
		host, _, _ := net.SplitHostPort(a)
		nameless := strings.NewReplacer(".", "-", ":", "-").Replace(host) // name of a pod without a host name
		names, err := r.LookupAddr(ctx, host)
		var none *net.DNSError
		if err != nil && !(errors.As(err, &none) && none.IsNotFound) {
			return "", err
		}
		for _, name := range names {
			pod, service, _ := strings.Cut(name, ".")
			p := Pod{pod, a} // a pod has one name for each of its services
			if pod != nameless && strings.Contains(service, ".svc.") && !slices.Contains(pods, p) {
				pods = append(pods, p)
			}
		}
	}
	if len(pods) == 0 {
		return addresses[0], nil
	}
	founder, _ := Founder(pods, first)
	return founder.IP, nil
}
